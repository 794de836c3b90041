package randomlog

import (
	"slices"

	"github.com/rlstore/rlstore/internal/wire"
)

// kinds lists the requests other than takes. The first one that a log uses this time wins.
var kinds = []struct {
	*feature
	wire.Kind
}{
	{resets, wire.Reset},
	{unblocks, wire.Unblock},
	{pauses, wire.Pause},
	{imports, wire.SetUsed},
	{voids, wire.VoidCredits},
	{grants, wire.AddCredits},
	{syncs, wire.Sync},
	{leases, wire.Lease},
	{permits, wire.Acquire},
	{reservations, wire.Reserve},
	{peeks, wire.Peek},
	{refunds, wire.Refund},
}

func (g *generator) randomKind() wire.Kind {
	for _, k := range kinds {
		if g.uses(k.feature) {
			return k.Kind
		}
	}
	return wire.Take
}

func (g *generator) nextRequest(s *shard, atomic bool) request {
	onlyTakes := atomic && !g.uses(invalidOps)
	kind := wire.Take
	if !onlyTakes {
		kind = g.randomKind()
	}
	var r request
	switch {
	case !onlyTakes && len(g.retryable) > 0 && g.uses(retries):
		return g.retry()
	case !onlyTakes && len(g.holds) > 0 && g.IntN(30) < len(g.holds):
		r = request{g.actOnHold()}
	case kind == wire.Refund && len(g.charges) > 0 && !g.oneIn(4):
		r = g.refundOfTake()
	default:
		r = g.withBudgets(g.newOp(s, kind))
	}
	if g.uses(invalidOps) {
		g.spoil(&r[g.IntN(len(r))])
	}
	hasID := r[0].RequestID != "" || r[0].Kind.MakesHold()
	if hasID && r[0].set != nil {
		g.retryable = remember(g.retryable, r, 10)
	}
	return r
}

// retry repeats an earlier request, or uses its id for a different one.
func (g *generator) retry() request {
	r := pick(g, g.retryable...)
	switch g.IntN(12) {
	case 0:
		return r.with(func(op *operation) { op.Cost++ })
	case 1:
		return r[:1].with(func(op *operation) { op.Budget = wire.Budget{} })
	case 2:
		key := g.busyKey()
		return r.with(func(op *operation) { op.Key = key })
	case 3:
		return g.withBudgets(r[0])
	case 4, 5, 6:
		return r
	}
	return r.with(g.refreshLimits)
}

// refreshLimits gives op the limits that its key has now.
func (g *generator) refreshLimits(op *operation) {
	op.set = g.editionOf(op.policy).forKey(op.key)
}

// withBudgets returns op as a request, which may have more budgets.
func (g *generator) withBudgets(op operation) request {
	op.Budget = wire.Budget{}
	r := request{op}
	broken := g.uses(brokenBudgets)
	isAllowed := op.Kind.AllowsBudgets() && op.set.PoolLimits == 0
	if !isAllowed && !broken {
		return r
	}
	if !g.uses(budgets) {
		return r
	}
	op.Rejects, r[0].Rejects = false, false
	fits := func(t target) bool {
		isRepeated := slices.ContainsFunc(r, func(other operation) bool { return other.target == t })
		isSuitable := op.Kind != wire.Take || !hasPermits(t.limits()) || g.oneIn(10)
		return t.slot() == op.slot() && t.limits().PoolLimits == 0 && isSuitable && !isRepeated
	}
	for range pick(g, 1, 1, 1, 2, 2, wire.MaxBudgets-1) {
		t, ok := g.targetWhere(fits)
		if ok || broken && g.oneIn(3) {
			op.target, op.Key = t, t.key
			g.refreshLimits(&op)
			r = append(r, op)
		}
	}
	if len(r) == 1 {
		return r
	}
	for i := range r {
		r[i].Budget = wire.Budget{Index: uint8(i), Count: uint8(len(r))}
	}
	if broken {
		return g.breakBudgets(r)
	}
	return r
}

// breakBudgets may remove a budget, or make the last one ask for something else.
func (g *generator) breakBudgets(r request) request {
	last := &r[len(r)-1]
	switch g.IntN(8) {
	case 0:
		return r[1:]
	case 1:
		return r[:len(r)-1]
	case 2, 3:
		last.Cost++
	case 4, 5:
		last.Op = wire.Op{Kind: last.Kind, Key: last.Key, Budget: last.Budget}
		g.fill(last)
	}
	return r
}
