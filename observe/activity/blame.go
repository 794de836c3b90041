package activity

import (
	"slices"
	"time"

	"github.com/rlstore/rlstore/internal/pipeline/multibudget"
	"github.com/rlstore/rlstore/internal/wire"
	"github.com/rlstore/rlstore/internal/wire/tokenmath"
)

// blame says which takes have caused the denial of an atomic batch, or of a request with several budgets. It has one entry
// for each take, and is nil for any other batch.
//
// The reply to an atomic batch doesn't say so: it denies all takes, and gives each the batch's wait. But it has the
// tokens from before the batch, and if a take has to wait, its binding limit is the one with the longest wait.
type blame []suspect

type suspect struct {
	evidence evidence
	earlier  int64 // the cost of the batch's earlier takes from the same binding limit
	aborted  bool  // the take has only failed with its batch or its request
}

// evidence says how likely it is that a take has caused the denial. Those with the strongest get the blame.
type evidence int

const (
	notEnforced evidence = iota
	hadTokens
	mayLackTokens // it may wait for them, or shares an overflow bucket with unknown keys
	lacksTokens
)

// blameIn judges the takes of b, if some were denied together.
func blameIn(b *wire.Batch, reply []byte) (takes blame) {
	if !b.Atomic && b.HasBudgets() {
		return blameBudgets(b, reply)
	}
	if !b.Atomic {
		return nil
	}
	type bucket struct{ policy, key string } // a pool has no key
	spent := map[bucket]int64{}
	strongest := notEnforced
	for res := range b.Results(reply) {
		if res.Status != wire.StatusDenied {
			return blame{} // not nil, so that nobody judges it again
		}
		own, pool := bucket{res.LimitSet.Policy, res.Op.Key}, bucket{policy: res.LimitSet.Policy}
		s := suspect{earlier: spent[own]}
		if res.LimitSet.IsPoolLimit(res.BindingIndex) {
			s.earlier = spent[pool]
		}
		s.evidence = evidenceAgainst(res, s.earlier+res.Op.Cost)
		if s.evidence != notEnforced && !res.LimitSet.HasBlockLimit() { // other takes are not charged
			spent[own] += res.Op.Cost
			spent[pool] += res.Op.Cost
		}
		takes, strongest = append(takes, s), max(strongest, s.evidence)
	}
	for i := range takes {
		takes[i].aborted = takes[i].evidence < strongest
	}
	return takes
}

// blameBudgets judges the budgets of each denied request. Only those that lack tokens have a wait.
func blameBudgets(b *wire.Batch, reply []byte) blame {
	takes := make(blame, 0, b.N)
	for res := range b.Results(reply) {
		takes = append(takes, suspect{evidence: evidenceAgainstBudget(res)})
	}
	rest := takes[:b.N] // a replayed reply has no results, and blames nobody
	for _, ops := range multibudget.Split(b) {
		request := rest[:len(ops)]
		rest = rest[len(ops):]
		strongest := notEnforced
		for _, s := range request {
			strongest = max(strongest, s.evidence)
		}
		for i := range request {
			request[i].aborted = request[i].evidence < strongest
		}
	}
	return takes
}

func evidenceAgainstBudget(res *wire.OpResult) evidence {
	if res.Status != wire.StatusDenied || res.LimitSet.Enforcement != wire.EnforceFully {
		return notEnforced
	}
	switch v := res.Limits[res.BindingIndex]; {
	case v.RetryAfterUS > 0:
		return lacksTokens
	case v.Remaining == 0: // no wait helps an overdraw that exceeds the burst
		return mayLackTokens
	}
	return hadTokens
}

// aborts reports whether result i was only denied with others. It judges the batch at its first denial.
func (takes *blame) aborts(b *wire.Batch, reply []byte, i int, res *wire.Result) bool {
	if res.Status != wire.StatusDenied {
		return false
	}
	if *takes == nil {
		*takes = blameIn(b, reply)
	}
	return takes.of(i).aborted
}

// evidenceAgainst judges a take that needs this many tokens of its binding limit.
func evidenceAgainst(res *wire.OpResult, need int64) evidence {
	set, v := res.LimitSet, res.Limits[res.BindingIndex]
	switch {
	case set.Enforcement != wire.EnforceFully:
		return notEnforced
	case set.HasBlockLimit(): // by an override, an earlier denial, or its own
		return lacksTokens
	case v.Remaining >= need && set.Source == wire.FromOverflow:
		return mayLackTokens
	case v.Remaining >= need:
		return hadTokens
	case res.Op.MaxWaitMS > 0 &&
		waitFor(&set.Limits[res.BindingIndex], v, need) <= uint64(res.Op.MaxWaitMS)*uint64(time.Millisecond):
		return mayLackTokens
	}
	return lacksTokens
}

// waitFor returns the nanoseconds until a limit has the tokens that it needs. For a window, that is an upper bound.
func waitFor(l *wire.Limit, v wire.LimitValues, need int64) uint64 {
	untilFull := uint64(wire.SpanOfMicros(v.ResetAfterUS))
	if !l.Algorithm.Traits().Refills || need >= l.Burst {
		return untilFull
	}
	return untilFull - min(untilFull, tokenmath.InflowTime(uint64(l.Rate), uint64(l.PerNS), uint64(l.Burst-need), 0))
}

// of returns what is known about take i of the batch.
func (takes blame) of(i int) suspect {
	if i >= len(takes) {
		return suspect{}
	}
	return takes[i]
}

// denyingLimit returns the index of the limit that has denied or shadowed an operation.
func denyingLimit(res *wire.OpResult) int {
	set := res.LimitSet
	if i := res.ShadowedBy(set); i >= 0 {
		return i
	}
	// In shadow mode, a cost may exceed a burst. No wait would help, so that limit needn't be the binding one.
	tooSmall := func(l wire.Limit) bool {
		return l.CapsCost() && res.Op.Costs.Of(l.Name, res.Op.Cost) > l.Burst
	}
	if i := slices.IndexFunc(set.Limits, tooSmall); i >= 0 && res.Shadowed && !set.HasBlockLimit() {
		return i
	}
	return res.BindingIndex
}
