package capacity

import (
	"fmt"
	"slices"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm"
	"github.com/rlstore/rlstore/fsm/catalogfsm"
	"github.com/rlstore/rlstore/fsm/store"
	"github.com/rlstore/rlstore/internal/cluster/settings"
	"github.com/rlstore/rlstore/internal/policy/describe"
	"github.com/rlstore/rlstore/internal/wire"
)

const (
	advisedFill = 0.6 // the most that an advised setting leaves, if the nodes can afford that
	maxCrowded  = 5   // how many crowded policies a warning names
)

// policyShare follows [store.Store.HasMemory]: a policy may use half of the bytes that the others leave.
func policyShare(limit, others int) int { return max(1, (limit-others)/2) }

// policyFill is at most about 2, even if the shard is over its limit.
func (s *Shard) policyFill(bytes, limit int) float64 {
	return ratio(bytes, policyShare(max(limit, s.BucketMemory), s.BucketMemory-bytes))
}

// fill is that of the largest policy, or that of the whole shard if it is higher. Fifty equal policies would otherwise
// get their first warning when only 3% are left.
func (s *Shard) fill(limit int) float64 {
	return max(s.policyFill(s.largest(), limit), ratio(s.BucketMemory, limit))
}

func (s *Shard) largest() (bytes int) {
	for _, size := range s.Policies {
		bytes = max(bytes, size.Bytes)
	}
	return bytes
}

// limitOf asks the catalog, because a shard learns of a new setting a second later.
func (f *Facts) limitOf(s *Shard) int { return store.ShareOf(f.View.MemoryLimit(s.ID), s.Slots) }

// checkMemory warns of the policies that hold the memory. Small ones run short with them, but are not the cause.
func (r *Report) checkMemory(f *Facts, s *Shard, advice func() string) {
	const resource = "bucket_memory"
	limit := f.limitOf(s)
	if limit == 0 || !r.note(resource, s.fill(limit)) {
		return
	}
	r.ShortOfMemory = true
	var assignedNodes, crowded []string
	largest := s.largest()
	for name, size := range s.Policies {
		isShort, isLarge := s.policyFill(size.Bytes, limit) >= warnAt, size.Bytes >= s.BucketMemory/5
		if size.Bytes == largest || isShort && isLarge {
			assignedNodes = append(assignedNodes, name)
		} else if isShort {
			crowded = append(crowded, describePolicy(name))
		}
	}
	for _, name := range assignedNodes {
		size, todo := s.Policies[name], advice()
		if _, exists := f.View.LimitSet(name); !exists && name != wire.AdHocPrefix {
			policy, _ := api.CutAnonymous(name)
			todo = fmt.Sprintf("%s. It was deleted, so if you no longer need its usage and credits, "+
				"'rlstore policy delete %s --purge' frees that memory", todo, policy)
		}
		fill := s.policyFill(size.Bytes, limit)
		r.warn(Warning{describeFill(name, size, fill), describeCrowded(crowded) + todo, resource, name, fill})
	}
}

func describePolicy(name string) string {
	if name == wire.AdHocPrefix {
		return "the policy for inline limits"
	}
	return "policy " + name
}

func describeFill(name string, size fsm.PolicySize, fill float64) string {
	cause := "buckets"
	switch max(size.Bytes-size.Usage-size.Refunds, size.Usage, size.Refunds) {
	case size.Usage:
		cause = "usage"
	case size.Refunds:
		cause = "refunds"
	}
	format := "over 80%% of bucket-memory is in use in a shard, and %s has the largest part, mostly for %s"
	switch {
	case fill >= fullAt:
		format = "%s has used up its share of bucket-memory, mostly for %s, " +
			"so new keys share overflow buckets and new credits are rejected"
	case fill >= warnAt:
		format = "%s has used over 80%% of its share of bucket-memory, mostly for %s"
	}
	return fmt.Sprintf(format, describePolicy(name), cause)
}

func describeCrowded(policies []string) string {
	if len(policies) == 0 {
		return ""
	}
	policies = slices.Sorted(slices.Values(policies))
	if len(policies) > maxCrowded {
		policies = append(policies[:maxCrowded], "others")
	}
	return "that leaves too little for " + describe.And(policies) + "; "
}

// adviseOnMemory names a setting that ends the warnings. A command never has a value that could exhaust a node.
func (f *Facts) adviseOnMemory() string {
	setting := f.View.Settings.BucketMemory
	wanted := 2 * setting
	for wanted < api.MaxBucketMemory && f.fillWith(wanted) > advisedFill {
		wanted *= 2
	}
	affordable := f.Affordable()
	value := min(wanted, affordable)
	command := fmt.Sprintf("run 'rlstore cluster set bucket-memory %s'", value)
	enlarge := settings.AdviseOnMemory(wanted, affordable, command) + "; see RlstoreMemoryFillingUp in docs/runbooks.md"
	switch {
	case value <= setting:
		return enlarge
	case f.fillWith(value) >= warnAt:
		return command + " for now, and " + enlarge
	}
	return command
}

// fillWith returns the highest fill of any shard with another value of bucket-memory.
func (f *Facts) fillWith(setting api.Bytes) (fill float64) {
	growth := float64(setting) / float64(f.View.Settings.BucketMemory)
	for i := range f.Shards {
		s := &f.Shards[i]
		fill = max(fill, s.fill(int(growth*float64(f.limitOf(s)))))
	}
	return fill
}

// Affordable returns the highest bucket-memory for which all nodes have enough memory, in whole MiB.
func (f *Facts) Affordable() api.Bytes {
	most := api.MaxBucketMemory
	for id, memory := range f.NodeMemory {
		if memory > 0 && f.View.Settings.BucketMemory > 0 {
			load := float64(f.View.BucketMemoryOf(id)) / float64(f.View.Settings.BucketMemory) // above 1 after a repair
			most = min(most, api.Bytes(float64(memory)/settings.MemoryFactor/load))
		}
	}
	return most >> 20 << 20
}

// NodeWarnings says if a node has too little memory for the buckets that it may get. bytes is 0 if unknown.
func NodeWarnings(view *catalogfsm.View, memberID string, bytes int64) (list []string) {
	limit := view.Settings.BucketMemory
	memory := api.Bytes(bytes >> 20 << 20) // in whole MiB
	if held := view.BucketMemoryOf(memberID); held > limit && held > memory/settings.MemoryFactor {
		held = (held + 1<<20 - 1) >> 20 << 20
		list = append(list, fmt.Sprintf("it has taken over shards, so its buckets may use %s, although bucket-memory is %s; "+
			"give it %s of memory, or repair or add a node so that shards move away", held, limit, settings.MemoryFactor*held))
	}
	if memory > 0 && limit > memory/2 {
		affordable := (&Facts{View: view, NodeMemory: map[string]int64{memberID: bytes}}).Affordable()
		list = append(list, fmt.Sprintf("bucket-memory is %s, but the node has only %s of memory; "+
			"lower the setting to %s with 'rlstore cluster set', or %s",
			limit, memory, affordable, settings.AdviseOnMemory(limit, affordable, "")))
	}
	return list
}
