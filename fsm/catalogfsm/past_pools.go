package catalogfsm

import (
	"cmp"
	"slices"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/retries"
	"github.com/rlstore/rlstore/internal/wire/formats"
)

// A pool puts all keys of a policy into one slot. So the keys move if the policy gains or loses its pool, or is deleted, and
// the answers for their retries stay behind. The catalog remembers where to look for those; see docs/decisions/0004.

// pastPools says until when, in cluster time, a policy's earlier slots can have answers.
type pastPools struct {
	Policy   string `json:"policy"`
	Pooled   uint64 `json:"pooled_ns,omitempty"`   // the slot of its pool
	Unpooled uint64 `json:"unpooled_ns,omitempty"` // the slots of its keys
}

// HasMoved reports whether the retries of a policy may have their answers in the slots that it doesn't use now. The policy
// need not exist. now returns the cluster time, which is rarely needed.
func (v *View) HasMoved(name string, now func() uint64) bool {
	base, _ := api.CutAnonymous(name)
	past := v.pastPools.get(base)
	if past == nil {
		return false
	}
	if set, exists := v.LimitSet(name); exists && set.PoolLimits > 0 {
		return now() < past.Unpooled
	}
	return now() < past.Pooled
}

// poolsOf reports whether the policy has a pool, and whether its anonymous takes have one.
func poolsOf(doc *api.Policy) [2]bool {
	if doc.Anonymous == nil {
		return [2]bool{len(doc.Pool) > 0, len(doc.Pool) > 0}
	}
	return [2]bool{len(doc.Pool) > 0, len(doc.Anonymous.Pool) > 0}
}

// notePastPools remembers the slots of a document that is deleted, or replaced by one with other pools. It forgets all that
// has expired.
func (v *View) notePastPools(doc *api.Policy, now uint64) {
	if !formats.RecalledAnswers.In(v.Format) {
		return
	}
	for name, past := range v.pastPools.from("") {
		if max(past.Pooled, past.Unpooled) <= now {
			v.pastPools = v.pastPools.without(name)
		}
	}
	past, pools := *cmp.Or(v.pastPools.get(doc.Name), &pastPools{Policy: doc.Name}), poolsOf(doc)
	until := expiresAt(now, retries.SessionWindow) // request ids expire sooner
	if slices.Contains(pools[:], true) {
		past.Pooled = until
	}
	if slices.Contains(pools[:], false) {
		past.Unpooled = until
	}
	v.setPastPools(&past)
}

func (v *View) setPastPools(past *pastPools) {
	v.pastPools = sortedWith(v.pastPools, func(p *pastPools) string { return p.Policy }, past)
}
