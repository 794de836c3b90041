package oracle

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/wire"
)

// This file models refunds and receipts. The rules are in fsm/books/refund.go.

// refund applies a refund. The answer says what the binding limit got.
func (m *model) refund(op *Op, b *bucket) (out outcome, changed bool) {
	given := make([]int64, len(b.levels))
	_, hasWallet := m.wallets[b.name]
	hasWallet = hasWallet && b.set.CreditLimit() >= 0
	b.wallet.changed = hasWallet
	switch {
	case op.Receipt != "" && !op.Receipt.IsFor(op.Set.Policy, op.Key):
		return fail(api.InvalidRequest), false
	case op.Receipt != "":
		rest := int64(api.MaxCost)
		if drawn := m.drawnFor(op, b); drawn != nil && !m.isFromGap(op) { // even after a reset
			take, _ := op.Receipt.Charge()
			given[max(0, b.set.CreditLimit())], rest = b.undoDrawn(drawn, op.Cost, take.Cost)
		}
		if (!m.isFromGap(op) || mayBeSalvaged(op)) && !m.isErased(op) {
			b.undoTake(op, given, rest)
		}
	case !b.set.Off || m.format < 4:
		for i, v := range b.levels[:b.set.refundable()] {
			l := &b.set.Limits[i]
			tokens := op.Price().Of(l)
			if l.Credits {
				given[i], tokens = b.refundCredits(tokens)
			}
			given[i] += l.giveBack(v, b.at, tokens) - l.clamp(v, b.at, b.leased())
		}
	}
	b.payDebts()
	m.storeWallet(b)
	binding := b.scarcest()
	a := b.describe(binding, 1)
	a.Refunded = given[binding]
	return outcome{verdict: Refunded, answer: a}, slices.Max(given) > 0 || hasWallet
}

// refundable returns how many limits get tokens from a refund without a receipt. A ban leaves a key its own.
func (s *LimitSet) refundable() int {
	switch {
	case s.Action == wire.NoAction:
		return len(s.Limits)
	case s.keepsLimits:
		return s.keyLimits()
	}
	return 0
}

// drawnFor returns the tokens beyond the allowance that paid for the take of a refund.
//
// A lost take can lie after the end of its gap, because the gap ends at the time that a majority of the clocks confirm,
// and a clock can be wrong. Its refund should do nothing. But format 4 knows lost takes only by their time, so it
// believes the receipt, and returns credits that the log has never charged for that take. The model does the same.
func (m *model) drawnFor(op *Op, b *bucket) []token {
	if drawn := m.drawn[op.Receipt.Text()]; drawn != nil || len(m.gaps) == 0 || b.name.isOverflow() {
		return drawn
	}
	c, _ := op.Receipt.Charge()
	return b.claimedBy(c)
}

// undoTake gives back what a receipt says was paid, as if it were a reservation that is canceled. A limit with credits
// gets at most forAllowance.
func (b *bucket) undoTake(op *Op, given []int64, forAllowance int64) {
	c, _ := op.Receipt.Charge() // the machine has accepted it
	if !c.Charged || (c.Source == wire.FromOverflow) != b.name.isOverflow() {
		return
	}
	take := &hold{set: b.set, made: b.at.now - uint64(max(0, b.at.wall-c.At-c.WaitNS))}
	for i := range b.levels {
		l := &b.set.Limits[i]
		unpaid, _ := Price{Costs: string(c.Unpaid)}.lookup(l.Name)
		if tokens := min(op.Price().Of(l), Price{c.Cost, string(c.Costs)}.Of(l)) - unpaid; tokens > 0 {
			if l.Credits || b.set.CreditLimit() < 0 && l.Algorithm == wire.FixedWindow {
				tokens = min(tokens, forAllowance)
			}
			given[i] += b.undoLimit(take, i, tokens)
		}
	}
}

// diffReceipt returns how the receipt in the answer to a take differs from what the take has done, or "". It doesn't
// know the rows of usage; package check tests those.
func diffReceipt(p *Place, out *outcome, text string) string {
	if wanted := p.Op.Kind == wire.Take && p.Op.wantsReceipt && out.set != nil && len(out.set.Meters) > 0; !wanted {
		if text != "" && p.Op.Kind != wire.Lease && p.Op.Kind != wire.Peek {
			return "it has a receipt"
		}
		return ""
	}
	receipt, _ := wire.ParseReceipt(text)
	c, err := receipt.Charge()
	if err != nil || !receipt.IsFor(p.Op.Set.Policy, p.Op.Key) {
		return fmt.Sprintf("its receipt is %q", text)
	}
	price := p.Op.Price()
	if p.Batch != nil {
		price = flat(p.Op.Cost)
	}
	served := out.verdict == Allowed || p.Op.Overdraw && !p.Op.rejects && p.Batch == nil
	recorded := served && out.set.records() &&
		slices.ContainsFunc(out.set.Meters, func(m Meter) bool { return m.Cost(price) > 0 })
	if c.Recorded != recorded ||
		(c.Charged || c.Recorded) && (c.At != p.at.wall || price != Price{c.Cost, string(c.Costs)}) {
		return fmt.Sprintf("its receipt says %+v, want recorded %v at %d", c, recorded, p.at.wall)
	}
	for i, paid := range out.paid {
		l := &out.set.Limits[i]
		unpaid, _ := Price{Costs: string(c.Unpaid)}.lookup(l.Name)
		if l.hasTokens() && (c.Charged && price.Of(l)-unpaid != paid || !c.Charged && paid > 0) {
			return fmt.Sprintf("its receipt says %+v, but the limit %s was charged %d", c, l.Name, paid)
		}
	}
	return ""
}

// receiptBook has the receipts of a key whose rows are certainly the current ones. The model has no rows, so it
// doesn't know whether a reset has erased any other take.
type receiptBook struct {
	meters []Meter
	end    int64 // of the first of their windows
	erased map[wire.Receipt]bool
}

// bookOf returns the book of a key that has the limits s now, or nil.
func (m *model) bookOf(name BucketName, s *LimitSet) *receiptBook {
	book := m.books[name]
	if book != nil && (m.instant().wall >= book.end || !slices.EqualFunc(book.meters, s.Meters, Meter.same)) {
		delete(m.books, name)
	}
	return m.books[name]
}

// noteReceipt adds the receipt of a take that was decided with the limits s.
func (m *model) noteReceipt(name BucketName, s *LimitSet, text string) {
	receipt, _ := wire.ParseReceipt(text)
	if c, _ := receipt.Charge(); !c.Recorded || c.AsOverflow {
		return
	}
	if m.bookOf(name, s) == nil {
		m.books[name] = &receiptBook{s.Meters, s.windowsEnd(m.instant().wall), map[wire.Receipt]bool{}}
	}
	m.books[name].erased[receipt] = false
}

// eraseReceipts notes a reset of a key's usage.
func (m *model) eraseReceipts(name BucketName) {
	if book := m.books[name]; book != nil {
		for receipt := range maps.Keys(book.erased) {
			book.erased[receipt] = true
		}
	}
}

// gap is a time whose entries are lost. Its ends, which are times of day, are not part of it.
type gap struct {
	after, until int64
	slots        [slotCount]bool
}

// isFromGap reports whether op has a receipt whose take or lease the log has lost.
func (m *model) isFromGap(op *Op) bool {
	c, _ := op.Receipt.Charge()
	slot := slotOf(op.Key)
	if c.Pooled {
		slot = slotOf(strings.TrimSuffix(op.Set.Policy, anonymousSuffix))
	}
	return slices.ContainsFunc(m.gaps, func(g gap) bool { return g.slots[slot] && g.after < c.At && c.At < g.until })
}

// mayBeSalvaged reports whether a sync can have reported the take of op's receipt after a gap. The machine says if one has.
func mayBeSalvaged(op *Op) bool {
	c, _ := op.Receipt.Charge()
	return c.IsFromMemory()
}

// reportsLostLease reports whether a sync with a receipt counts.
func (m *model) reportsLostLease(op *Op) bool {
	c, _ := op.Receipt.Charge()
	return op.Receipt.IsFor(op.Set.Policy, op.Key) && c.Recorded && m.isFromGap(op)
}

// isErased reports whether a reset has erased the take of a refund. It believes the machine unless it knows better.
func (m *model) isErased(op *Op) bool {
	if book := m.books[op.name()]; book != nil {
		if erased, known := book.erased[op.Receipt]; known {
			return erased
		}
	}
	return op.erased
}
