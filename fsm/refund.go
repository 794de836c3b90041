package fsm

import (
	"slices"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/wire"
)

// A refund without a receipt gives tokens to the limits until they are full, and lowers the current rows. Under an
// override with an action, the limits get nothing. From format 4 on, it does nothing at all if takes record nothing:
// while the policy is off, or the key exempt.
//
// A refund with a receipt undoes one take, whatever the limits say by now:
//
//   - It returns its own cost, but no more than the take's.
//   - It lowers the rows in which the take was recorded. If a reset or a restore has erased the take, it does nothing at all,
//     except that credits return after a reset.
//   - The limits get tokens back as from a cancelled reservation, so a window that has begun since gets none. What an
//     overdraw or a shadow limit hasn't paid comes off first.
//   - If the take was charged to an overflow bucket and the refund isn't, or the other way round, the limits get nothing.
//     Nor do they if a pool was added or removed since, because that gave the key a new bucket.

// refund applies a refund and describes the bucket in res. It reports whether b has changed.
func (m *Machine) refund(op *operation, b *bucket, res *result) (changed bool, e opError) {
	var given perLimit
	hasWallet := b.credits.wallet != nil && !b.set.acts
	switch e := op.checkReceipt(); {
	case e.failed():
		return false, e
	case op.Receipt != "":
		m.undoTake(op, b, res, &given)
	case !b.set.off || m.format < 4:
		m.refundCurrent(op, b, res, &given)
	}
	if hasWallet {
		m.closeWallet(b, m.openWallet(b)) // what the allowance has got back pays a debt first
	}
	res.Status = wire.StatusRefunded
	b.describeForCost(res, 1)
	res.Refunded = given[res.BindingIndex]
	return slices.Max(given[:]) > 0 || hasWallet, opError{}
}

func (op *operation) checkReceipt() opError {
	if op.Receipt != "" && !op.Receipt.IsFor(op.set.policyName, op.Key) {
		return opError{api.InvalidRequest, "the receipt is for another policy or key, or it is damaged"}
	}
	return opError{}
}

func (m *Machine) refundCurrent(op *operation, b *bucket, res *result, given *perLimit) {
	p := priceOf(&op.Op)
	if b.set.meters != nil {
		m.followMeters(b)
		k := m.currentAccountOf(op, b, res.overflow)
		for i := range b.set.meters {
			m.ledger.Refund(k, &b.set.meters[i].Meter, b.at.Wall, b.set.meters[i].costOf(p))
		}
	}
	if b.set.acts { // its takes charge nothing, so it would get the tokens of others from the pool
		return
	}
	for i := range b.set.limits {
		l, v := &b.set.limits[i], &b.levels[i]
		tokens := p.forLimit(b.set, i)
		if b.drawsOnCredits(i) && b.credits.wallet != nil {
			given[i], tokens = m.refundCredits(b, tokens)
		}
		given[i] += l.Refund(v, tokens)
		if b.leasedTokens != 0 {
			given[i] -= l.Clamp(v, b.at.Stamp, b.leasedTokens)
		}
	}
}

func (m *Machine) undoTake(op *operation, b *bucket, res *result, given *perLimit) {
	c, _ := op.Receipt.Charge() // Op.Check has decoded it
	if m.wasErased(op, &c) {
		if !m.wasSalvaged(op, &c) {
			m.observeErased(op)
			return
		}
		c.Marks, c.AsOverflow = nil, false // those rows are gone, and the sync has chosen others
	}
	asked, taken := priceOf(&op.Op), price{c.Cost, c.Costs}
	erased := c.Recorded && m.undoUsage(op, b, &c, res.overflow)
	forAllowance := int64(api.MaxCost)
	if c.Draws != nil && !isOverflowKey(b.key) {
		tokens := min(asked.forCredits(b.set), taken.forCredits(b.set))
		given[max(0, b.set.creditLimit)], forAllowance = m.undoPayment(b, payment{c.Allowance, c.Draws}, tokens, c.At, !erased)
	}
	if erased || !c.Charged || (c.Source == wire.FromOverflow) != isOverflowKey(b.key) {
		return
	}
	// The time of day survives a restore, unlike cluster time. A take that has waited was charged to a later window.
	chargedAt := b.at.Stamp - uint64(max(0, b.at.Wall-c.At-c.WaitNS))
	for i, name := range b.set.limitNames {
		tokens := min(asked.of(name), taken.of(name)) - c.Unpaid.Of(name, 0)
		if i == b.set.creditLimit || b.set.creditLimit < 0 && b.set.limits[i].Algorithm.Traits().Calendar { // it may have had them
			tokens = min(tokens, forAllowance)
		}
		if tokens > 0 {
			given[i] += b.undoCharge(i, tokens, &b.set.limits[i], chargedAt)
		}
	}
}

// undoUsage lowers the rows of a receipt. It reports whether the limits no longer count the take.
func (m *Machine) undoUsage(op *operation, b *bucket, c *wire.Charge, overflow bool) (erased bool) {
	m.followMeters(b)
	k := m.accountOf(op, overflow && c.Marks == nil) // only the store knows where a take from memory was recorded
	if c.AsOverflow {
		k.Name = ""
	}
	undo := func(mt *meter, row uint32) {
		tokens := min(mt.costOf(priceOf(&op.Op)), mt.costOf(price{c.Cost, c.Costs}))
		if row == 0 || c.Pooled != b.set.pooled && k.Name != "" { // a soft bucket doesn't know the row
			erased = m.ledger.Offset(k, &mt.Meter, c.At, tokens) || erased
		} else if m.ledger.Undo(k, &mt.Meter, c.At, row, tokens) {
			if erased = true; c.Source == wire.FromLease {
				m.ledger.UndoCarried(k, mt.Name, c.At, tokens)
			}
		}
	}
	for i := 0; c.Marks == nil && i < len(b.set.meters); i++ {
		undo(&b.set.meters[i], 0)
	}
	for _, mark := range c.Marks {
		if i := slices.IndexFunc(b.set.meters, func(mt meter) bool { return mt.id == mark.Meter }); i >= 0 {
			undo(&b.set.meters[i], mark.Row)
		} else if name := m.ledger.MeterNamed(k, mark.Meter); name != "" && k.Name != "" && c.Pooled == b.set.pooled {
			var former meter // the row of a key needs no calendar to be found
			former.Name, former.Follows = name, name
			undo(&former, mark.Row)
		}
	}
	if erased = erased || c.Pooled != b.set.pooled; erased {
		m.observeErased(op)
	}
	return erased
}

func (m *Machine) observeErased(op *operation) {
	if o := m.options.Observer; o != nil {
		o.Erased(op.offset)
	}
}
