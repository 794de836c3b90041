package accounting

import (
	"maps"
	"slices"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/bucket"
	"github.com/rlstore/rlstore/fsm/calendar"
	"github.com/rlstore/rlstore/fsm/ledger"
	"github.com/rlstore/rlstore/fsm/meter"
	"github.com/rlstore/rlstore/fsm/store"
	"github.com/rlstore/rlstore/internal/wire"
)

// A shard seals its receipts, and remembers what each has refunded. So together, their refunds return no more
// than their takes have cost.
//
// A receipt from memory or from format 4 has no seal, so anybody can make one up. It only reaches tokens of the same kind; see
// [ledger.Refund].

// A sealed receipt lasts for as long as its rows are kept, but at least this many nanoseconds.
const (
	receiptLife            = calendar.Day
	receiptLifeWithCredits = 90 * calendar.Day
)

const minute = 60_000_000_000

func (p poster) RecordTake(op *bucket.Op, t *Take, res *bucket.Result) {
	if !op.WantsReceipt {
		return
	}
	s, price := res.Set, t.Ask.Price
	c := wire.Charge{
		At: p.store.Now().Wall, WaitNS: int64(res.WaitUS) * 1000, Cost: price.Cost, Costs: withNamesOfMeters(price, s),
		Pooled: s.Pooled, Marks: t.posted.marks, Recorded: len(t.posted.marks) > 0, AsOverflow: res.Overflow,
	}
	if res.Overflow {
		c.Source, c.AsOverflow = wire.FromOverflow, !c.Recorded || t.posted.asOverflow
	}
	c.Charged, c.Unpaid = t.charged(s)
	seal := wire.Seal{Priority: op.Priority, Partial: p.store.HasParked(s, op.Key, op.BucketHash), Immediate: t.posted.immediate}
	p.number(&seal, s, &c)
	p.signTurn(op, t, seal.Serial)
	res.SetSealedReceipt(&c, op.Key, &seal, (*signer)(&p.store.Secret))
	if s.FromMemory && s.Meters != nil {
		res.Windows = p.windowsOf(s, c.At)
	}
}

// withNamesOfMeters returns the named costs of a price. If an override has renamed a limit, they also have its meter's name,
// which outlasts the override.
func withNamesOfMeters(p bucket.Price, s *bucket.Set) wire.Costs {
	if p.Named == "" {
		return ""
	}
	costs := maps.Collect(p.Named.All())
	for _, mt := range s.Meters {
		if cost, isNamed := costs[mt.Follows]; isNamed {
			costs[mt.Name] = cost
		}
	}
	if len(costs) > wire.MaxCosts {
		maps.DeleteFunc(costs, func(name string, _ int64) bool { return s.IndexOf(name) < 0 && !s.HasMeter(name) })
	}
	return wire.NewCosts(costs)
}

// number gives the seal of a charge its serial and its life.
func (bk *Accounts) number(seal *wire.Seal, s *bucket.Set, c *wire.Charge) {
	if bk.sealedIn != bk.store.Index {
		bk.sealedIn, bk.seals = bk.store.Index, 0
	}
	const indexBits = 28 // many entries have the same time of day if the clock stands still, as in package rltest
	seal.Serial = bk.seals<<indexBits | int64(bk.store.Index%(1<<indexBits))
	bk.seals++

	until := c.At + receiptLife
	if s.CreditLimit >= 0 {
		until = c.At + receiptLifeWithCredits
	}
	for i := range s.Meters {
		until = max(until, s.Meters[i].WindowAt(c.At).Until)
	}
	seal.Minutes = (until + c.WaitNS - c.At + minute - 1) / minute
}

// receiptOfCommit returns the receipt of a reservation that has been settled in some rows.
func (p poster) receiptOfCommit(h *bucket.Hold, final bucket.Price, rows []holdRow) wire.Receipt {
	s, price := h.Set.Current(), h.FinalPrice(final)
	if rows == nil && !s.HasReceipts() && h.Budget.Count == 0 {
		return ""
	}
	c := wire.Charge{
		At: p.store.Now().Wall, Cost: price.Cost, Costs: withNamesOfMeters(price, s), Pooled: s.Pooled,
		Charged: !h.Uncharged, Unpaid: p.settlement.Unpaid(),
	}
	key := h.Key
	if store.IsOverflowKey(h.Key) {
		c.Source, c.AsOverflow, key = wire.FromOverflow, h.Usage == nil || h.Usage.Key == "", h.CallersKey
	}
	for _, row := range rows {
		if row.mark.Number != 0 && price.ForMeter(row.meter) > 0 {
			c.Marks = append(c.Marks, wire.Mark{Meter: row.meter.ID, Row: row.mark.Number})
		}
	}
	c.Recorded = c.Marks != nil
	if price == (bucket.Price{}) || key == "" {
		return wire.ReceiptForNothing
	}
	seal := wire.Seal{Priority: h.Usage != nil && h.Usage.Priority, AgoNS: max(0, c.At-p.madeAt(h))}
	seal.Partial = p.settlement.SparedParked || p.store.HasParked(s, h.Key, h.BucketHash())
	p.number(&seal, s, &c)
	receipt, _ := c.Sealed(nil, s.Policy, key, &seal, (*signer)(&p.store.Secret))
	return receipt
}

// undo is a refund with a receipt.
type undo struct {
	wire.Charge
	seal     wire.Seal
	isSealed bool

	before, after bucket.Price // what its receipt has refunded without it, and with it
	turnFromEnd   int          // see [Accounts.findTurn]
}

func undoOf(op *bucket.Op) (u undo) {
	u.Charge, _ = op.Receipt.Charge() // Op.Check has decoded it
	u.seal, u.isSealed = u.CutSeal()
	return u
}

func (u *undo) id() ledger.TakeID { return ledger.TakeID{At: u.At, Serial: u.seal.Serial} }

func (u *undo) expires() int64 {
	return min(u.At+min(u.seal.Minutes, calendar.MaxTime/minute)*minute, calendar.MaxTime)
}

// postedAt returns a time of day in the window of mark n.
func (u *undo) postedAt(n int, now int64) int64 {
	switch {
	case !u.isSealed: // nothing without a seal was posted to a later window
		return min(u.At, now)
	case u.seal.Immediate&(1<<n) != 0:
		return u.At
	}
	return u.At + u.WaitNS - u.seal.AgoNS
}

func (u *undo) ofMeter(mt *meter.Meter) int64 {
	return max(0, u.after.Of(mt.Name)-u.before.Of(mt.Name))
}

// ofLimit returns the tokens for a limit that isn't billed. What it hasn't paid comes off first.
func (u *undo) ofLimit(name string) int64 {
	unpaid := u.Unpaid.Of(name, 0)
	return max(unpaid, u.after.Of(name)) - max(unpaid, u.before.Of(name))
}

// refundsOf returns the name of the log that remembers a refund.
func refundsOf(op *bucket.Op, u *undo) ledger.Key {
	if u.AsOverflow {
		return KeyOf(op.Set, ledger.RefundsOfSlot(op.Slot))
	}
	return KeyOf(op.Set, op.Key)
}

func (p poster) CheckRefund(op *bucket.Op) *api.Problem {
	if problem := checkKeyOfReceipt(op); problem != nil || op.Receipt == "" {
		return problem
	}
	u := undoOf(op)
	switch {
	case !u.Charged && !u.Recorded, p.wasErased(op, &u.Charge):
		return nil
	case !u.isSealed && u.Pooled != op.Set.Pooled:
		return bucket.Invalidf("the policy has gained or lost a pool since this take, and its receipt can't be verified; " +
			"nothing was refunded")
	case !u.isSealed:
		return nil
	case !p.hasSealed(op, &u):
		return bucket.Invalidf("this cluster has not issued the receipt; send it exactly as the take returned it")
	}
	_, known := p.ledger.Refunded(refundsOf(op, &u), u.id())
	if !known && p.findTurn(op, &u) == 0 || u.expires() <= p.store.Now().Wall {
		return bucket.Invalidf("the receipt is too old to tell what it has refunded already, so nothing was refunded; " +
			"a refund without a receipt concerns the current window")
	}
	return nil
}

// checkKeyOfReceipt returns a problem if a refund has the receipt of another key.
func checkKeyOfReceipt(op *bucket.Op) *api.Problem {
	if op.Receipt != "" && !op.Receipt.IsFor(op.Set.Policy, op.Key) {
		return bucket.Invalidf("the receipt is for another policy or key, or it is damaged")
	}
	return nil
}

// hasSealed reports whether this cluster, or one whose backup it has inherited, has issued the receipt of op.
func (bk *Accounts) hasSealed(op *bucket.Op, u *undo) bool {
	fits := func(secret *wire.Secret) bool {
		var genuine wire.Receipt
		genuine, bk.receipt = u.Sealed(bk.receipt, op.Set.Policy, op.Key, &u.seal, (*signer)(secret))
		return genuine == op.Receipt
	}
	return fits(&bk.store.Secret) || slices.ContainsFunc(bk.Inherited, func(s wire.Secret) bool { return fits(&s) })
}

// claim works out how much a refund with a receipt may return, and remembers that. It reports whether the take still counts.
func (p poster) claim(op *bucket.Op) (u undo, counts bool) {
	u = undoOf(op)
	if !u.Charged && !u.Recorded {
		return u, false
	}
	if p.wasErased(op, &u.Charge) {
		if u.isSealed || !p.wasSalvaged(op, &u.Charge) {
			p.reportErased(op)
			return u, false
		}
		u.Marks, u.AsOverflow = nil, false // those rows are gone, and the sync has chosen others
	}
	if !u.isSealed {
		u.after = u.refundedWith(op)
		return u, true
	}

	k := refundsOf(op, &u)
	u.turnFromEnd = p.claimTurn(op, &u)
	r, _ := p.ledger.Refunded(k, u.id())
	u.before = bucket.Price{Cost: r.Cost, Named: r.Costs}
	if u.after = u.refundedWith(op); u.after != u.before {
		r.Expires, r.Cost, r.Costs = u.expires(), u.after.Cost, u.after.Named
		p.ledger.SetRefunded(k, r, p.store.Now().Wall)
	}
	return u, true
}

// refundedWith returns what a receipt has refunded once op is added, for each limit.
func (u *undo) refundedWith(op *bucket.Op) bucket.Price {
	taken, asked := bucket.Price{Cost: u.Cost, Named: u.Costs}, op.Price()
	after := bucket.Uniform(min(taken.Cost, u.before.Cost+asked.Cost))
	if taken.Named == "" && asked.Named == "" && u.before.Named == "" {
		return after
	}
	costs := map[string]int64{}
	add := func(name string, taken, asked int64) { costs[name] = min(taken, u.before.Of(name)+asked) }
	for _, named := range [...]wire.Costs{taken.Named, u.before.Named} {
		for name := range named.All() {
			add(name, taken.Of(name), asked.Of(name))
		}
	}
	for _, name := range op.Set.Names {
		add(name, taken.Of(name), asked.Of(name))
	}
	for i := range op.Set.Meters { // their names outlast overrides, so they decide
		mt := &op.Set.Meters[i]
		if u.isSealed {
			add(mt.Name, taken.Of(mt.Name), asked.ForMeter(mt))
		} else {
			add(mt.Name, taken.ForMeter(mt), asked.ForMeter(mt))
		}
	}
	maps.DeleteFunc(costs, func(_ string, cost int64) bool { return cost == after.Cost })
	after.Named = wire.NewCosts(costs)
	return after
}

// NamesInReceipt returns the costs in the receipt of a refund, whose names are valid even if the limits have others by now.
func (bk *Accounts) NamesInReceipt(op *bucket.Op) wire.Costs {
	if op.Kind != wire.Refund || op.Receipt == "" || !bk.hasPostings() {
		return ""
	}
	c, _ := op.Receipt.Charge() // Op.Check has decoded it
	return c.Costs
}
