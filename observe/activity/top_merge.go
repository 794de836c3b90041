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
	sum := addParts(by, slices.Collect(maps.Values(parts))...)
	top := api.Top{
		By: by, WindowMS: api.Millis(api.TopWindow), OneIn: int(sum.OneIn),
		Keys: highest(sum.Keys, by, n), Callers: sum.Callers[:min(n, len(sum.Callers))],
		Nodes: slices.AppendSeq([]string{}, maps.Keys(parts)), Missing: []string{},
		Networks: mergeNetworks(by, n, parts),
	}
	slices.Sort(top.Nodes)
	for _, node := range top.Nodes {
		if parts[node].HasGap {
			top.Started = append(top.Started, node)
		}
	}
	for i := range top.Callers {
		top.Callers[i].TakesPerSecond = math.Round(top.Callers[i].TakesPerSecond*100) / 100
	}
	return top
}

// mergeNetworks returns the n busiest networks.
func mergeNetworks(by string, n int, parts map[string]TopPart) []api.TopKey {
	var all []TopPart
	for _, p := range parts {
		all = append(all, *p.Networks)
	}
	return highest(addParts(by, all...).Keys, by, n)
}

// highest returns the first n of some sorted keys, without those whose count is 0.
func highest(keys []api.TopKey, by string, n int) []api.TopKey {
	if zero := slices.IndexFunc(keys, func(k api.TopKey) bool { return rank(k, by) == 0 }); zero >= 0 {
		keys = keys[:zero]
	}
	return keys[:min(n, len(keys))]
}

// addParts adds up the counts of several nodes or periods. The lists in the result are sorted, and never nil.
func addParts(by string, parts ...TopPart) TopPart {
	sum := TopPart{OneIn: 1}
	for _, p := range parts {
		sum.OneIn = max(sum.OneIn, p.OneIn)
		sum.Floor += p.Floor
	}
	keys, callers := map[sketchKey]api.TopKey{}, map[api.Caller]api.TopCaller{}
	for _, p := range parts {
		for _, k := range slices.Concat(p.Keys, p.Others) {
			id := sketchKey{k.Policy, k.Key}
			before, seen := keys[id]
			if !seen {
				before.ErrorBound = sum.Floor // any part that doesn't list the key may have up to its floor
			}
			k.Taken = min(before.Taken+k.Taken, maxCount)
			k.Denied = min(before.Denied+k.Denied, maxCount)
			k.Shadowed = min(before.Shadowed+k.Shadowed, maxCount)
			k.ErrorBound += before.ErrorBound - p.Floor
			keys[id] = k
		}
		for _, c := range p.Callers {
			before := callers[c.Caller]
			c.TakesPerSecond += before.TakesPerSecond
			c.Denied += before.Denied
			c.Rejected += before.Rejected
			callers[c.Caller] = c
		}
	}
	sum.Keys = slices.AppendSeq([]api.TopKey{}, maps.Values(keys))
	sum.Callers = slices.AppendSeq([]api.TopCaller{}, maps.Values(callers))
	sortKeys(sum.Keys, by)
	slices.SortFunc(sum.Callers, func(a, b api.TopCaller) int {
		byDenials := 0
		if by == api.TopDenied {
			byDenials = cmp.Compare(b.Denied+b.Rejected, a.Denied+a.Rejected)
		}
		return cmp.Or(byDenials, cmp.Compare(b.TakesPerSecond, a.TakesPerSecond),
			cmp.Compare(a.Token, b.Token), cmp.Compare(a.Address, b.Address))
	})
	return sum
}

// sortKeys puts the busiest keys first.
func sortKeys(keys []api.TopKey, by string) {
	slices.SortFunc(keys, func(a, b api.TopKey) int {
		return cmp.Or(cmp.Compare(rank(b, by), rank(a, by)), cmp.Compare(a.Policy, b.Policy), cmp.Compare(a.Key, b.Key))
	})
}

// rank returns the count that a key is ranked by.
func rank(k api.TopKey, by string) uint64 {
	if by == api.TopDenied {
		return k.Denied
	}
	return k.Taken
}
