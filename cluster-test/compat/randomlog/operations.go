package randomlog

import (
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/wire"
)

// newOp returns an operation on a bucket. Usually, the shard owns the bucket, and the kind changes if no limits suit it.
func (g *generator) newOp(s *shard, kind wire.Kind) operation {
	stray := g.uses(strayKeys)
	t := g.randomTarget()
	if !stray {
		t = g.targetFor(s, kind)
	}
	op := operation{Op: wire.Op{Kind: kind, Key: t.key}, target: t, set: g.editionOf(t.policy).forKey(t.key)}
	switch {
	case stray || suits(kind, op.set):
	case hasPermits(op.set):
		op.Kind = pick(g, wire.Acquire, wire.Reserve)
	default:
		op.Kind = wire.Take
	}
	g.fill(&op)
	return op
}

func (g *generator) targetFor(s *shard, kind wire.Kind) target {
	isOwned := func(t target) bool { return g.shardOf(t.slot()) == s }
	t, ok := g.targetWhere(func(t target) bool { return isOwned(t) && suits(kind, t.limits()) })
	if !ok {
		t, _ = g.targetWhere(isOwned)
	}
	return t
}

func hasPermits(set *policy.Set) bool {
	return slices.ContainsFunc(set.Limits, func(l wire.Limit) bool { return l.Algorithm.Traits().Permits })
}

// suits reports whether an operation is likely to get more than an error.
func suits(kind wire.Kind, set *policy.Set) bool {
	switch kind {
	case wire.Acquire:
		return hasPermits(set)
	case wire.Take:
		return !hasPermits(set)
	case wire.Lease, wire.Sync:
		return !hasPermits(set) && set.PoolLimits == 0 && set.CreditLimit() < 0
	case wire.AddCredits, wire.VoidCredits:
		return set.CreditLimit() >= 0
	}
	return true
}

// fill chooses the fields that op's kind has.
func (g *generator) fill(op *operation) {
	op.WantsReceipt = g.uses(extensions)
	op.Priority = op.Kind.AllowsBudgets() && g.uses(priority)
	if op.Kind.MovesTokensOfKey() {
		op.Cost = g.costFor(op.set)
	}
	if op.Kind.MovesTokensOfKey() && op.Kind != wire.Lease && g.uses(requestIDs) {
		op.RequestID = g.requestID()
	}
	switch op.Kind {
	case wire.Take:
		g.fillTake(op)
	case wire.Peek:
		op.Cost, op.WantsUsed = pick(g, 0, g.cost()), g.uses(wantsUsed)
	case wire.Refund:
		g.fillRefund(op)
	case wire.Reset:
		op.KeepUsage = g.uses(extensions) && g.oneIn(2)
	case wire.Pause:
		op.PauseMS = min(g.lifetimeMS(), api.MaxPause)
	case wire.Reserve, wire.Acquire:
		op.Costs, op.Hold = g.perhapsCosts(op.set), g.newHold(op)
	case wire.Lease:
		op.Cost, op.Hold = g.amount(12), g.newHold(op)
		op.Hold.Need = pick(g, 1, g.between(1, op.Cost))
	case wire.Sync:
		g.fillSync(op)
	case wire.SetUsed:
		op.Costs = g.costsFor(op.set, 25)
	case wire.AddCredits:
		op.Grant = g.newGrant()
	case wire.VoidCredits:
		op.Grant = &wire.Grant{ID: g.grantID()}
	}
}

func (g *generator) fillTake(op *operation) {
	op.Costs, op.Rejects = g.perhapsCosts(op.set), g.uses(rejects)
	if g.uses(repeats) {
		op.RepeatedDenials = uint32(g.between(1, 1000))
	}
	switch {
	case g.uses(waits):
		op.MaxWaitMS = g.lifetimeMS()
	case g.uses(overdraws):
		op.Overdraw = true
	}
}

func (g *generator) fillSync(op *operation) {
	op.Cost, op.Instance = pick(g, 0, op.Cost, op.Cost, g.amount(20)), g.Uint64N(3)
	if !g.uses(extensions) {
		return
	}
	if !g.oneIn(4) {
		op.SpentAt, op.SpentOverNS = g.recently(), pick(g, 0, g.pace, 3*g.unit)
	}
	if len(g.leases) > 0 && g.oneIn(3) {
		lease := pick(g, g.leases...)[0]
		op.target, op.Key, op.Receipt = lease.target, lease.Key, lease.Receipt
		g.refreshLimits(op)
	}
}

func (g *generator) cost() int64 { return g.amount(pick[int64](g, 1, 1, 3, 3, 6, 15)) }

// costFor returns a cost that rarely exceeds the burst of a set.
func (g *generator) costFor(set *policy.Set) int64 {
	if g.oneIn(8) {
		return g.cost()
	}
	return max(1, min(g.cost(), set.MinBurst-set.Headroom))
}

func (g *generator) perhapsCosts(set *policy.Set) wire.Costs {
	if !g.uses(costs) {
		return ""
	}
	return g.costsFor(set, 5)
}

// costsFor names some limits or meters of a set, and rarely one that it may lack.
func (g *generator) costsFor(set *policy.Set, most int64) wire.Costs {
	var names []string
	for _, l := range set.Limits {
		if !l.Algorithm.Traits().Permits || g.oneIn(8) {
			names = append(names, l.Name)
		}
	}
	for _, m := range set.Meters {
		names = append(names, m.Name)
	}
	if len(names) == 0 || g.oneIn(12) {
		names = limitNames
	}
	costs := map[string]int64{}
	for range g.between(1, 2) {
		costs[pick(g, names...)] = g.amount(most+1) - 1
	}
	return wire.NewCosts(costs)
}

func (g *generator) requestID() string {
	g.lastID++
	return fmt.Sprint(pick(g, "", "", api.DisposableID), "id", g.lastID)
}

func (g *generator) grantID() string { return fmt.Sprint("grant", g.IntN(pick(g, 3, 8, 200))) }

func (g *generator) newGrant() *wire.Grant {
	grant := &wire.Grant{ID: g.grantID(), Amount: pick(g, 5, g.amount(4), g.amount(30)), Reason: pick(g, "", "", "paid")}
	if g.oneIn(2) {
		grant.ExpiresAt = (g.wall+g.unit*pick[int64](g, -2, 1, 2, 5, 20))/second + 1
	}
	return grant
}

func (g *generator) newHold(op *operation) *wire.HoldArgs {
	g.lastID++
	var random [14]byte
	binary.BigEndian.PutUint32(random[:], g.Uint32())
	binary.BigEndian.PutUint32(random[10:], uint32(g.lastID))
	hold := &wire.HoldArgs{ID: wire.NewHoldID(op.Key, random).WithSlot(op.set.Slot(op.Key)), TTLMS: g.lifetimeMS()}
	if len(g.holds) > 0 && g.uses(invalidOps) {
		hold.ID = pick(g, g.holds...)[0].Hold.ID
	}
	if op.Kind == wire.Reserve {
		hold.CancelOnExpiry, hold.NoPermit = g.oneIn(2), g.oneIn(20)
	}
	return hold
}

// holdActions lists what a caller does with each kind of hold.
var holdActions = map[wire.Kind][]wire.Kind{
	wire.Reserve: {wire.CommitHold, wire.CommitHold, wire.CommitHold, wire.CancelReservation, wire.RenewReservation},
	wire.Acquire: {wire.ReleasePermit, wire.ReleasePermit, wire.RenewPermit},
	wire.Lease:   {wire.CommitHold},
}

// actOnHold returns an operation on a recent hold, which may have ended.
func (g *generator) actOnHold() operation {
	i := max(g.IntN(len(g.holds)), g.IntN(len(g.holds)))
	creator := pick(g, g.holds[i]...)
	if g.oneIn(2) {
		g.holds = slices.Delete(g.holds, i, i+1)
	}
	kind := creator.Kind
	if g.oneIn(12) {
		kind = pick(g, wire.Reserve, wire.Acquire)
	}
	op := wire.Op{Kind: pick(g, holdActions[kind]...), Hold: new(wire.HoldArgs), WantsReceipt: g.uses(extensions)}
	op.Hold.ID = creator.Hold.ID
	switch op.Kind {
	case wire.RenewPermit, wire.RenewReservation:
		op.Hold.TTLMS = g.lifetimeMS()
	case wire.CommitHold:
		op.Costs = g.perhapsCosts(creator.set)
		if op.Costs == "" {
			op.Cost = pick(g, 0, creator.Cost, creator.Cost/2, g.cost(), g.amount(40))
		}
	}
	return operation{Op: op, target: creator.target}
}

// spoil changes op so that it is probably invalid. It can still be decoded.
func (g *generator) spoil(op *operation) {
	changed := op.Op
	if op.Hold != nil {
		changed.Hold = new(*op.Hold)
	}
	pick(g, mistakes...)(&changed)
	_, rest, err := wire.CutOp(wire.AppendOp(nil, changed))
	if err == nil && len(rest) == 0 && g.has(changed.Format()) {
		op.Op = changed
	}
}

var mistakes = []func(*wire.Op){
	func(op *wire.Op) { op.Key = "" },
	func(op *wire.Op) { op.Key = "\x00key" },
	func(op *wire.Op) { op.Cost = 0 },
	func(op *wire.Op) { op.Cost++ },
	func(op *wire.Op) { op.Cost = api.MaxCost + 1 },
	func(op *wire.Op) { op.RequestID = "id" },
	func(op *wire.Op) { op.RequestID = "\x01" },
	func(op *wire.Op) { op.Overdraw, op.MaxWaitMS = true, 1 },
	func(op *wire.Op) { op.MaxWaitMS = api.MaxWait + 1 },
	func(op *wire.Op) { op.Priority = !op.Priority },
	func(op *wire.Op) { op.Rejects = true },
	func(op *wire.Op) { op.KeepUsage = true },
	func(op *wire.Op) { op.Receipt = "damaged" },
	func(op *wire.Op) { op.Costs = wire.NewCosts(map[string]int64{"unknown": 1}) },
	func(op *wire.Op) { op.Costs = "" },
	func(op *wire.Op) {
		if op.Kind == wire.Peek || op.Kind == wire.Take {
			op.Kind, op.WantsUsed = wire.Refund, false
		}
	},
	func(op *wire.Op) {
		if op.Hold != nil {
			op.Hold.ID = op.Hold.ID.WithSlot(op.Hold.ID.Slot() ^ 1)
		}
	},
	func(op *wire.Op) {
		if op.Hold != nil {
			op.Hold.TTLMS = 0
		}
	},
}
