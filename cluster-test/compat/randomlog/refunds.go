package randomlog

import "github.com/rlstore/rlstore/internal/wire"

// fillRefund chooses the fields of a refund that belongs to no take.
func (g *generator) fillRefund(op *operation) {
	op.Costs = g.perhapsCosts(op.set)
	if g.oneIn(2) || !g.uses(extensions) {
		return
	}
	if len(g.charges) > 0 && g.oneIn(6) {
		op.Receipt = pick(g, g.charges...)[0].Receipt // it is probably for another key
		return
	}
	charge := wire.Charge{
		Source:  pick(g, wire.FromLease, wire.FromSoft, wire.FromOpen, wire.FromLocal, wire.FromStore, wire.FromOverflow),
		Charged: !g.oneIn(5), Recorded: !g.oneIn(5), Pooled: op.set.PoolLimits > 0,
		At: g.recently(), Cost: g.cost(),
	}
	if g.oneIn(3) {
		g.forge(&charge, op)
	}
	op.Receipt = charge.Receipt(op.set.Policy, op.Key)
}

// refundOfTake returns a refund for all or a part of an earlier take. It may have been refunded already.
func (g *generator) refundOfTake() request {
	take := g.charges[max(g.IntN(len(g.charges)), g.IntN(len(g.charges)))]
	first := take[0]
	refund := wire.Op{Kind: wire.Refund, Cost: first.Cost, Costs: first.Costs, WantsReceipt: g.uses(extensions)}
	if g.oneIn(3) {
		refund.Cost, refund.Costs = pick(g, 1, g.cost()), g.perhapsCosts(first.set)
	}
	if g.uses(requestIDs) {
		refund.RequestID = g.requestID()
	}
	if g.oneIn(10) { // only for one of its budgets
		take = request{pick(g, take...)}
		take[0].Budget = wire.Budget{}
	}
	return take.with(func(op *operation) {
		refund.Key, refund.Budget, refund.Receipt = op.Key, op.Budget, op.Receipt
		op.Op = refund
		g.refreshLimits(op)
		charge, err := op.Receipt.Charge()
		if err == nil && g.oneIn(12) {
			g.forge(&charge, op)
			op.Receipt = charge.Receipt(op.set.Policy, op.Key)
		}
	})
}

// spendFromMemory remembers a take that a process has decided from a lease, or has reported with a sync.
func (g *generator) spendFromMemory(op operation, source wire.Source) {
	charge := wire.Charge{Charged: true, Recorded: true, At: op.SpentAt}
	if source == wire.FromLease {
		charge, _ = op.Receipt.Charge() // without a receipt, it says that nothing was charged
	}
	charge.Source, charge.Cost = source, g.between(1, 3)
	op.Op = wire.Op{Key: op.Key, Cost: charge.Cost}
	if g.uses(extensions) {
		op.Receipt = charge.Receipt(op.set.Policy, op.Key)
	}
	g.charges = remember(g.charges, request{op}, keptCharges)
}

// forge changes one field of a charge. Receipts are not signed, so a caller can do that.
func (g *generator) forge(c *wire.Charge, op *operation) {
	switch g.IntN(9) {
	case 0:
		c.At = g.recently()
	case 1:
		c.Cost = g.amount(30)
	case 2:
		c.WaitNS = g.lifetimeMS() * millisecond
	case 3:
		c.Costs = g.costsFor(op.set, 5)
	case 4:
		c.Unpaid = g.costsFor(op.set, 5)
	case 5:
		c.AsOverflow = !c.AsOverflow
	case 6:
		c.Pooled = !c.Pooled
	case 7:
		c.Marks = []wire.Mark{{Meter: wire.MeterID(pick(g, limitNames...)), Row: g.Uint32N(4)}}
	default:
		c.Allowance = g.between(0, 3)
		c.Draws = append(c.Draws, wire.Draw{Grant: g.between(0, 3), Tokens: g.cost()})
	}
}
