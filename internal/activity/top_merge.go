package activity

import (
	"cmp"
	"maps"
	"math"
	"slices"

	"github.com/rlstore/rlstore/api"
)

// MergeTop adds up the counts of several nodes and returns the n highest. parts is keyed by node id. A key
// can appear in several parts if its shard's leader has changed.
func MergeTop(by string, n int, parts map[string]TopPart) api.Top {
	out := api.Top{By: by, WindowMS: api.Millis(api.TopWindow), OneIn: 1, Keys: []api.TopKey{}, Nodes: []string{}, Missing: []string{}}
	out.Callers = mergeCallers(by, n, parts)
	floors := uint64(0)
	for node, p := range parts {
		out.Nodes = append(out.Nodes, node)
		out.OneIn = max(out.OneIn, int(p.OneIn))
		floors += p.Floor
	}
	slices.Sort(out.Nodes)
	sum := map[bucketID]*api.TopKey{}
	for _, node := range out.Nodes {
		p := parts[node]
		for _, k := range p.Keys {
			id := bucketID{k.Policy, k.Key}
			merged := sum[id]
			if merged == nil {
				// Any node that doesn't list the key may have up to its floor.
				merged = &api.TopKey{Policy: k.Policy, Key: k.Key, Unit: k.Unit, ErrorBound: floors}
				sum[id] = merged
			}
			merged.Taken += k.Taken
			merged.Denied += k.Denied
			merged.ErrorBound = merged.ErrorBound - p.Floor + k.ErrorBound
		}
	}
	for _, k := range sum {
		out.Keys = append(out.Keys, *k)
	}
	rank := func(k *api.TopKey) uint64 {
		if by == api.TopDenied {
			return k.Denied
		}
		return k.Taken
	}
	slices.SortFunc(out.Keys, func(a, b api.TopKey) int {
		return cmp.Or(cmp.Compare(rank(&b), rank(&a)), cmp.Compare(a.Policy, b.Policy), cmp.Compare(a.Key, b.Key))
	})
	out.Keys = out.Keys[:min(n, len(out.Keys))]
	return out
}

func mergeCallers(by string, n int, parts map[string]TopPart) []api.TopCaller {
	sum := map[api.Caller]api.TopCaller{}
	for _, p := range parts {
		for _, c := range p.Callers {
			c.TakesPerSecond += sum[c.Caller].TakesPerSecond
			c.Denied += sum[c.Caller].Denied
			c.Rejected += sum[c.Caller].Rejected
			sum[c.Caller] = c
		}
	}
	callers := slices.SortedFunc(maps.Values(sum), func(a, b api.TopCaller) int {
		byDenials := 0
		if by == api.TopDenied {
			byDenials = cmp.Compare(b.Denied+b.Rejected, a.Denied+a.Rejected)
		}
		return cmp.Or(byDenials, cmp.Compare(b.TakesPerSecond, a.TakesPerSecond),
			cmp.Compare(a.Token, b.Token), cmp.Compare(a.Address, b.Address))
	})
	callers = append([]api.TopCaller{}, callers[:min(n, len(callers))]...)
	for i := range callers {
		callers[i].TakesPerSecond = math.Round(callers[i].TakesPerSecond*100) / 100
	}
	return callers
}
