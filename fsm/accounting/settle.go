package accounting

import (
	"github.com/rlstore/rlstore/fsm/bucket"
	"github.com/rlstore/rlstore/fsm/ledger"
	"github.com/rlstore/rlstore/fsm/meter"
	"github.com/rlstore/rlstore/fsm/store"
	"github.com/rlstore/rlstore/internal/wire"
	"github.com/rlstore/rlstore/internal/wire/formats"
)

// The end of a reservation concerns the window in which it was made, even if that is over. A lower cost returns tokens like
// a refund. A higher one uses that window's allowance, and only the rest touches credits or a later window.

// holdRow is a row in which a reservation counts.
type holdRow struct {
	key   ledger.Key
	meter *meter.Meter
	at    int64
	mark  meter.Mark // 0 if it got there in an opening balance
}

// rowsOfHold returns the rows of a reservation. now has the limits of its bucket, which may have gained a meter since.
func (bk *Accounts) rowsOfHold(h *bucket.Hold, now *bucket.Set) (rows []holdRow) {
	at := bk.madeAt(h)
	if u := h.Usage; u != nil {
		for i := range h.Set.Meters {
			mt := h.Set.Current().MeterNamed(h.Set.Meters[i].Name)
			rows = append(rows, holdRow{KeyOf(h.Set, u.Key), mt, at, u.Marks[i]})
		}
	}
	k := KeyOf(h.Set, h.Key)
	if store.IsOverflowKey(h.Key) {
		k.Name = ""
	}
	for i := range now.Meters {
		mt := &now.Meters[i]
		if wasCharged(h) && h.Set.IndexOf(mt.Follows) >= 0 && !isMarkedFor(h, mt) {
			rows = append(rows, holdRow{key: k, meter: mt, at: at})
		}
	}
	return rows
}

func (p poster) Settle(h *bucket.Hold, final bucket.Price) (wire.HoldResult, wire.Receipt) {
	settlement := &p.settlement
	settlement.Begin(h)
	var rows []holdRow
	// Open reservations don't count toward warn_at. This one counts now, so save the bucket even if its cost is unchanged.
	isAsEstimated := h.Costs == "" && final == h.Price()
	if isAsEstimated && h.Set.Warnings == nil || h.Usage == nil && !wasCharged(h) {
		rows = p.rowsOfHold(h, h.Set.Current())
		settlement.Committed = h.Cost
	} else {
		b := p.loadBucketOf(h)
		p.followEdit(b)
		rows = p.rowsOfHold(h, b.Set)
		p.settleRows(b, h, final, rows)
		p.settleParked(b, h, final)
		b.QueuedFor = p.QueuedFor(b)
		b.SettleReservation(h, final, bucket.Returned{}, settlement)
		if settlement.Changed || rows != nil || h.Set.Warnings != nil && !h.Uncharged {
			p.Save(b)
		}
	}
	if rows != nil || IsBilled(h) {
		settlement.Committed = h.StatedCost(final)
	} else if h.Uncharged {
		settlement.Committed = 0
	}
	return settlement.HoldResult, p.receiptOfCommit(h, final, rows)
}

// settleRows settles a reservation with its rows, and with the billed limits of b.
func (p poster) settleRows(b *bucket.Bucket, h *bucket.Hold, final bucket.Price, rows []holdRow) {
	if rows == nil {
		return
	}
	p.syncWallet(b)
	for n := range rows {
		row := &rows[n]
		i := b.Set.LimitOfMeter(row.meter.Name)
		if extra := correction(h, row.meter, final); extra > 0 {
			p.postExtra(b, h, row, extra)
		} else if given := p.returnUnused(b, h, row, -extra); i >= 0 {
			p.settlement.Refunds[i] += given
		}
	}
	p.AttachCredits(b)
	p.syncWallet(b)
	p.noteAllowances(b)
}

// returnUnused takes tokens of a reservation off one of its rows, and returns how many the key can use again.
func (p poster) returnUnused(b *bucket.Bucket, h *bucket.Hold, row *holdRow, tokens int64) (given int64) {
	isFromFormat4 := !formats.Postings.In(h.Set.Format)
	i, j := b.Set.LimitOfMeter(row.meter.Name), h.Set.IndexOf(row.meter.Follows)
	wasNeverCharged := j < 0 || h.Unpaid.Has(j) || isFromFormat4 && h.Uncharged
	isUncharged := wasNeverCharged || h.WasReset // the level doesn't count the estimate
	back := p.ledger.Return(row.key, row.meter, b.At.Wall, &ledger.Refund{
		At: row.at, Row: row.mark.Number, Tokens: tokens, Draws: h.Paid.Draws, IsOldHold: isFromFormat4,
		Priority: h.Usage != nil && h.Usage.Priority, SharesAllowance: !isUncharged && isOfCurrentAllowance(b, i, row.at),
	})
	if isUncharged {
		back.ToOwnAllowance = 0
	}
	p.freeRoom(row.key, row.meter, row.at, back.ToOwnAllowance)
	return p.giveBack(b, i, row.meter, &back, row.at)
}

// postExtra posts what a reservation costs beyond its estimate.
func (p poster) postExtra(b *bucket.Bucket, h *bucket.Hold, row *holdRow, tokens int64) {
	s, mt := b.Set, row.meter
	if edited := s.MeterNamed(mt.Name); edited != nil && row.at == b.At.Wall { // a posting of this moment sets the row's limit
		mt = edited
	}
	posting := ledger.Posting{At: row.at, Tokens: tokens}
	i := s.LimitOfMeter(mt.Name)
	if i < 0 && mt.HasCredits { // the limit has another name by now
		i = s.CreditLimit
	}
	isGone := hasLostLimit(s, mt)
	if isGone {
		posting.Beyond = tokens - p.useFormerAllowance(b, row, tokens)
	} else if s.IsBilled(i) {
		posting.Beyond = tokens - p.useAllowance(b, i, row, tokens)
	}
	if s.IsBilled(i) {
		posting.MayOwe = wasCharged(h) && !p.hasOverage(b, i, h, row) && !s.IsShadow(i)
		posting.Priority = h.Usage != nil && h.Usage.Priority && b.DrawsOnCredits(i) && s.HasHeadroom(i)
		p.settlement.Charges[i] += tokens
	}
	if posting.Beyond > 0 && b.DrawsOnCredits(i) {
		p.followRow(row, p.postWithWallet(row.key, b, mt, &posting))
		return
	}
	if posting.Beyond > 0 && s.IsBilled(i) {
		if posting.MayOwe {
			p.borrow(b, i, &posting)
		}
		p.settlement.Charges[i] -= posting.Beyond - posting.Borrowed.Tokens
	}
	mark, _ := p.ledger.Post(row.key, mt, b.At.Wall, &posting)
	p.followRow(row, mark)
}

// followRow gives a reservation the mark of the row that has its extra cost. That is a new row if refunds had emptied
// the old one before its window ended. After a reset or an import, the old mark stays, because the estimate is erased.
func (p poster) followRow(row *holdRow, mark meter.Mark) {
	isMoved := row.mark.Number != 0 && row.mark.Number != mark.Number
	if isMoved && formats.CommitsInNewRows.In(p.store.Format) && !p.ledger.WasSet(row.key, row.meter, row.at) {
		row.mark = mark
	}
}

// hasLostLimit reports whether an edit of the policy has renamed or removed the limit of a reservation's meter. An override would
// have left the meter, unless that is brief.
func hasLostLimit(s *bucket.Set, mt *meter.Meter) bool {
	mayBeOverride := s.HasMeter(mt.Name) || mt.IsBrief && s.CreditLimit < 0
	return mt.LimitIndex >= 0 && s.IndexOf(mt.Follows) < 0 && !mayBeOverride
}

// useFormerAllowance is like useAllowance for such a meter.
func (p poster) useFormerAllowance(b *bucket.Bucket, row *holdRow, tokens int64) int64 {
	tokens = p.useRoom(row.key, row.meter, row.at, tokens)
	p.changeParked(b, row.meter, func(parked *bucket.Bucket) {
		if parked.IsOfCurrentWindow(0, row.at) && !parked.HasMovedOn(0) {
			parked.ChargeAllowance(0, tokens)
		}
	})
	return tokens
}

// hasOverage reports whether limit i serves beyond its allowance in the window of a reservation. If that has ended, its last
// plan decides.
func (p poster) hasOverage(b *bucket.Bucket, i int, h *bucket.Hold, row *holdRow) bool {
	j := h.Set.IndexOf(row.meter.Follows)
	if j < 0 || b.IsOfCurrentWindow(i, row.at) {
		return b.Set.Overage.Has(i)
	}
	if !store.IsOverflowKey(h.Key) { // only a key's own bucket notes its plan
		if hasOverage, found := p.ledger.HasOverage(row.key, row.meter.OfAllowances(), row.at); found {
			return hasOverage
		}
	}
	return h.Set.Overage.Has(j)
}

// useAllowance charges tokens to the allowance of a reservation's window, and returns how many have fit.
func (p poster) useAllowance(b *bucket.Bucket, i int, row *holdRow, tokens int64) int64 {
	if charged, counts := b.Set.Limits[i].ChargeBeforeMove(&b.Levels[i], b.At, tokens, row.at); counts {
		return charged
	}
	if b.IsOfCurrentWindow(i, row.at) && !b.HasMovedOn(i) {
		return b.ChargeAllowance(i, tokens)
	}
	return p.useRoom(row.key, row.meter, row.at, tokens)
}

// borrow lets limit i, which has no credits, pay for the rest of a posting with the allowance of later windows.
func (bk *Accounts) borrow(b *bucket.Bucket, i int, p *ledger.Posting) {
	var skipped int64 // what a take that waits has left of the current window
	if mt := b.Set.MeterOf(i); b.HasMovedOn(i) && isKeysOwn(b) && !b.IsOfCurrentWindow(i, p.At) {
		skipped = min(p.Beyond, bk.ledger.Room(keyOfBucket(b), mt.OfAllowances(), b.At.Wall))
		bk.ledger.Lend(keyOfBucket(b), mt.OfAllowances(), b.At.Wall, skipped)
	}
	charged, owed := b.Borrow(i, p.Beyond-skipped)
	l := &b.Set.Limits[i]
	if !l.Algorithm.Traits().Calendar { // it has no later windows to borrow from
		p.Beyond -= charged
		return
	}
	end, _ := l.Calendar().NthStart(b.At.Wall, 1)
	nextEnd, _ := l.Calendar().NthStart(b.At.Wall, 2) // a debt is at most one burst, so the next window pays it
	p.Borrowed = ledger.Borrowed{Tokens: skipped + charged, Owed: owed, End: end, NextEnd: nextEnd}
}

// loadBucketOf loads the bucket that settles a hold. It is valid until the next call.
//
// If an action has replaced the key's plan, the policy's smaller allowance would waste credits. So then the hold's own limits
// stand in for it, until the key's next operation. But they must not move a billing day back.
func (bk *Accounts) loadBucketOf(h *bucket.Hold) *bucket.Bucket {
	b := &bk.bucket
	bk.Load(b, h.Edition, h.Key, h.BucketHash())
	isBilled := h.Set.CreditLimit >= 0 || h.Set.Current().Billed != 0
	if b.Set.HidesPlan && isBilled && !b.HasMovedDay() {
		bk.View(b, bucket.Edition{Set: h.Set, Revision: b.Revision}, h.Key, h.BucketHash())
	}
	return b
}

// PrepareReset leaves the rows of earlier windows alone, unless credits have paid for them.
func (p poster) PrepareReset(b *bucket.Bucket, cancelled []*bucket.Hold) {
	p.followEdit(b)
	p.syncWallet(b)
	for _, h := range cancelled {
		if h.Kind != wire.Reserve {
			continue
		}
		for _, row := range p.rowsOfHold(h, b.Set) {
			if row.meter.HasCredits {
				p.returnUnused(b, h, &row, h.Price().ForMeter(row.meter))
			}
		}
	}
	p.AttachCredits(b)
	p.syncWallet(b)
	p.noteReset(b)
	for i := range b.Set.Meters {
		p.ledger.ForgetBorrowed(keyOfBucket(b), &b.Set.Meters[i], b.At.Wall)
	}
}
