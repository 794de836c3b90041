package accounting

import (
	"slices"

	"github.com/rlstore/rlstore/fsm/bucket"
	"github.com/rlstore/rlstore/fsm/ledger"
	"github.com/rlstore/rlstore/fsm/meter"
	"github.com/rlstore/rlstore/fsm/store"
	"github.com/rlstore/rlstore/internal/wire"
)

// A refund takes tokens off one window of each meter; see [ledger.Ledger.Return]. A billed limit gets only what that leaves for
// its allowance.
//
// Without a receipt, that is the current window, and the other limits get tokens until they are full. A deny without
// a ttl has replaced them, so they get nothing. Nor does a pool under any deny or ban, because it would get the tokens of others.
// While the policy is off or the key exempt, nothing happens.
//
// With a receipt, it is the window of the take, whatever the limits say by now. receipts.go says how much that may return.
// The other limits get tokens back as from a cancelled reservation, less what an overdraw or a shadow limit hasn't paid. No
// limit gets any if:
//
//   - a reset, an import or a restore has erased the take.
//   - the take was charged to an overflow bucket and the refund isn't, or the other way round.
//   - a pool was added or removed since, because that gave the key a new bucket.
//
// While takes wait for the key, turns.go applies, too.

func (p poster) Refund(op *bucket.Op, b *bucket.Bucket, given *bucket.PerLimit) (changed bool) {
	*given = bucket.PerLimit{}
	if op.Receipt == "" && b.Set.Off {
		return false
	}
	isEdited := b.MetersEdited
	p.followEdit(b)
	hasWallet := b.Credits.Wallet != nil
	p.syncWallet(b)
	if op.Receipt == "" {
		p.refundCurrent(op, b, given)
	} else if u, counts := p.claim(op); counts {
		p.undoTake(op, b, &u, given)
	}
	p.AttachCredits(b) // what the allowance has got back pays a debt first
	p.noteAllowances(b)
	return isEdited || hasWallet || slices.Max(given[:]) > 0
}

func (p poster) refundCurrent(op *bucket.Op, b *bucket.Bucket, given *bucket.PerLimit) {
	s, price, now := b.Set, op.Price(), b.At.Wall
	if s.Meters != nil {
		k := p.currentRowsOf(op, b, store.IsOverflowKey(b.Key))
		for j := range s.Meters {
			mt := &s.Meters[j]
			back := p.ledger.Return(k, mt, now, &ledger.Refund{At: now, Tokens: price.ForMeter(mt), Priority: op.Priority})
			p.freeRoom(k, mt, now, back.ToOwnAllowance)
			p.giveToParked(b, mt, &back, now)
			switch i := mt.LimitIndex; {
			case !s.IsBilled(i):
			case b.HasMovedOn(i):
				given[i] = back.ToKey + p.giveToMovedOn(b, i, &back, now)
			default:
				given[i] = back.ToKey + b.Refund(i, back.ToOwnAllowance+back.ToCurrentAllowance+back.ToNextAllowance)
			}
		}
	}
	for i := range s.Limits {
		isKept := !s.Acts || !s.HidesPlan && i < s.KeyLimits
		if isKept && !s.IsBilled(i) {
			given[i] = b.Refund(i, price.ForLimit(s, i))
		}
		if isKept && s.Closed.Has(i) {
			p.refundClosed(b, i, price.ForLimit(s, i))
		}
	}
	if !s.HidesPlan {
		p.dropLastTurns(b, price.Cost)
	}
}

// undoneRow is what a refund with a receipt has taken off the row of one meter.
type undoneRow struct {
	meter *meter.Meter
	at    int64
	back  ledger.Returned
}

func (p poster) undoTake(op *bucket.Op, b *bucket.Bucket, u *undo, given *bucket.PerLimit) {
	s := b.Set
	rows := p.undoRows(op, b, u)
	erased := u.Pooled != s.Pooled || slices.ContainsFunc(rows, func(r undoneRow) bool { return r.back.Erased })
	if erased {
		p.reportErased(op)
	}
	isOtherBucket := (u.Source == wire.FromOverflow) != store.IsOverflowKey(b.Key)
	if u.IsFromMemory() {
		isOtherBucket = store.IsOverflowKey(b.Key)
	}

	var undone bucket.LimitMask // the limits whose rows have said what they get
	for _, row := range rows {
		if row.back.Erased || isOtherBucket {
			row.back.ToOwnAllowance = 0
		}
		i := s.LimitOfMeter(row.meter.Name)
		if i < 0 {
			i = s.IndexOf(row.meter.Follows) // it may have lost its keep
		}
		tokens := p.giveBack(b, i, row.meter, &row.back, row.at)
		if i < 0 {
			given[max(0, s.CreditLimit)] += tokens
		} else {
			given[i], undone = given[i]+tokens, undone|1<<i
		}
	}
	if erased || isOtherBucket || !u.Charged {
		return
	}
	p.undoParkedTake(b, u)
	undone |= p.freeTurnOf(b, u, given)
	for i, name := range s.Names {
		if tokens := u.ofLimit(name); tokens > 0 && !s.IsBilled(i) && !undone.Has(i) {
			given[i] += b.UndoChargeAt(i, tokens, u.At+u.WaitNS-u.seal.AgoNS)
		}
	}
}

// undoRows takes a refund off the rows that its receipt names. If it names none, the rows may have its tokens from an
// opening balance or a sync.
func (p poster) undoRows(op *bucket.Op, b *bucket.Bucket, u *undo) (rows []undoneRow) {
	s, now := b.Set, b.At.Wall
	isMarked := u.Marks != nil
	k := p.rowsOf(op, !isMarked && store.IsOverflowKey(b.Key)) // otherwise, only the shard knows where it was recorded
	if u.AsOverflow {
		k.Name = ""
	}
	isElsewhere := u.Pooled != s.Pooled && k.Name != ""
	undoRow := func(mt *meter.Meter, f ledger.Refund) {
		f.Tokens, f.FromMemory, f.Priority = u.ofMeter(mt), u.IsFromMemory(), u.seal.Priority
		f.Unsealed, f.Draws = !u.isSealed, u.Draws
		isLevelNewer := isKeysOwn(b) && p.ledger.WasSetAfterRow(keyOfBucket(b), mt, f.At, now)
		f.SharesAllowance = isKeysOwn(b) && u.Source != wire.FromOverflow && isOfCurrentAllowance(b, mt.LimitIndex, f.At) && !isLevelNewer
		if isElsewhere {
			p.ledger.ReturnElsewhere(k, mt, f.At, f.Tokens)
		} else {
			back := p.ledger.Return(k, mt, now, &f)
			p.freeRoom(k, mt, f.At, back.ToOwnAllowance)
			if isLevelNewer {
				back.ToOwnAllowance = 0
			}
			rows = append(rows, undoneRow{mt, f.At, back})
		}
	}

	for n, mark := range u.Marks {
		if mt := p.meterWithID(k, s, mark.Meter, !isElsewhere); mt != nil {
			undoRow(mt, ledger.Refund{At: u.postedAt(n, now), Row: mark.Row})
		}
	}
	for i := range s.Meters {
		mt := &s.Meters[i]
		hasMark := slices.ContainsFunc(u.Marks, func(m wire.Mark) bool { return m.Meter == mt.ID })
		if !hasMark && !isElsewhere && (!isMarked || u.IsFromMemory()) {
			undoRow(mt, ledger.Refund{At: min(max(0, u.At-u.seal.AgoNS), now), AheadNS: max(0, u.At-now)})
		}
	}
	return rows
}

// isOfCurrentAllowance reports whether the level of limit i stands for the allowance of a time of day. i may be -1.
func isOfCurrentAllowance(b *bucket.Bucket, i int, at int64) bool {
	if !b.Set.IsBilled(i) || !b.Set.Limits[i].Algorithm.Traits().Calendar {
		return false
	}
	return at <= b.At.Wall && b.IsOfCurrentWindow(i, at) && !b.HasMovedOn(i)
}

// giveBack gives limit i of b what has come back to the allowances of a meter, and returns how many tokens the key can use again.
// They were posted at a time of day. i may be -1.
func (bk *Accounts) giveBack(b *bucket.Bucket, i int, mt *meter.Meter, back *ledger.Returned, at int64) (given int64) {
	bk.giveToParked(b, mt, back, at)
	given = back.ToKey
	if i < 0 {
		return given
	}
	if b.HasMovedOn(i) {
		return given + bk.giveToMovedOn(b, i, back, at)
	}
	if borrowed := back.ToCurrentAllowance + back.ToNextAllowance; borrowed > 0 {
		given += b.Refund(i, borrowed)
	}
	if back.ToOwnAllowance > 0 {
		given += b.UndoChargeAt(i, back.ToOwnAllowance, at)
	}
	return given
}

// meterWithID returns the meter that a receipt names, or nil. If s has lost it, and mayBeFormer is true, the key's own
// rows may still tell its name.
func (bk *Accounts) meterWithID(k ledger.Key, s *bucket.Set, id uint16, mayBeFormer bool) *meter.Meter {
	for i := range s.Meters {
		if s.Meters[i].ID == id {
			return &s.Meters[i]
		}
	}
	name := bk.ledger.MeterNamed(k, id)
	if name == "" || k.Name == "" || !mayBeFormer {
		return nil
	}
	return meter.Former(name)
}

func (bk *Accounts) reportErased(op *bucket.Op) {
	if o := bk.store.Reports().Observer; o != nil {
		o.Erased(op.Offset)
	}
}
