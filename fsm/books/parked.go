package books

import (
	"slices"

	"github.com/rlstore/rlstore/fsm/bucket"
	"github.com/rlstore/rlstore/fsm/ledger"
	"github.com/rlstore/rlstore/fsm/meter"
)

// An edit or an override can take a limit away from a key, and the store then parks its level. Refunds and commits still reach that
// level, so the key has the right number of tokens when the limit returns.

// giveToParked is [Books.giveBack] for the parked levels of a meter. It leaves them with at least what their window's row has
// included, because they haven't paid for any tokens since they were parked.
func (bk *Books) giveToParked(b *bucket.Bucket, mt *meter.Meter, back *ledger.Returned, at int64) {
	k, borrowed := keyOfBucket(b), back.ToCurrentAllowance+back.ToNextAllowance
	if borrowed+back.ToOwnAllowance == 0 {
		return
	}
	bk.changeParked(b, mt, func(parked *bucket.Bucket) {
		if parked.HasMovedOn(0) {
			tokens, at := forLaterWindow(parked, 0, back, at)
			_, used := parked.LastWindow(0)
			rows := parked.Set.MeterOf(0)
			if rows != nil && rows.Allowances != nil { // nothing has updated those since
				rows = nil
			}
			bk.giveToLastWindow(parked, 0, rows, at, max(0, min(tokens, used-bk.ledger.Covered(k, mt, at))))
			return
		}
		tokens := borrowed
		if at <= b.At.Wall && parked.IsOfCurrentWindow(0, at) {
			tokens += back.ToOwnAllowance
		}
		parked.Refund(0, max(0, min(tokens, parked.UsedOf(0)-bk.ledger.Covered(k, mt, b.At.Wall))))
	})
}

// changeParked calls change for the parked levels that a meter has followed, as of now.
func (bk *Books) changeParked(b *bucket.Bucket, mt *meter.Meter, change func(parked *bucket.Bucket)) {
	if !isKeysOwn(b) {
		return
	}
	bk.store.ChangeParked(b, func(s *bucket.Set) bool { return wasFollowedBy(s, mt) }, func(parked *bucket.Bucket) {
		parked.Advance(b.At)
		change(parked)
	})
}

// wasFollowedBy reports whether the rows of a meter stand for the windows of a parked level.
func wasFollowedBy(parked *bucket.Set, mt *meter.Meter) bool {
	isNamed := parked.HasMeter(mt.Name) || parked.Names[0] == mt.Name || parked.Names[0] == mt.Follows
	return (isNamed || mt.HasCredits && parked.CreditLimit == 0) && parked.Limits[0].Algorithm.Traits().Calendar
}

// changeUnbilled calls change for the parked levels that match, unless a meter of b or of other has followed them. It doesn't
// advance them, so their time tells which takes they have paid for.
func (bk *Books) changeUnbilled(b *bucket.Bucket, other *bucket.Set, matches func(*bucket.Set) bool, change func(*bucket.Bucket)) {
	isUnbilled := func(s *bucket.Set) bool {
		follows := func(mt meter.Meter) bool { return wasFollowedBy(s, &mt) }
		hasRows := s.Billed != 0 && s.Limits[0].Algorithm.Traits().Calendar
		return matches(s) && !hasRows && !slices.ContainsFunc(b.Set.Meters, follows) && !slices.ContainsFunc(other.Meters, follows)
	}
	if isKeysOwn(b) {
		bk.store.ChangeParked(b, isUnbilled, change)
	}
}

// refundClosed gives a refund without a receipt to the level that a plan has parked by closing limit i. Other parked levels get
// none, because it may be for a take that they haven't paid.
func (bk *Books) refundClosed(b *bucket.Bucket, i int, tokens int64) {
	hasName := func(s *bucket.Set) bool { return s.Names[0] == b.Set.Names[i] }
	bk.changeUnbilled(b, b.Set, hasName, func(parked *bucket.Bucket) { parked.Refund(0, tokens) })
}

// undoParkedTake gives a refund with a receipt to the levels that were parked after its take.
func (bk *Books) undoParkedTake(b *bucket.Bucket, u *undo) {
	at := u.At - u.seal.AgoNS
	bk.changeUnbilled(b, b.Set, func(*bucket.Set) bool { return true }, func(parked *bucket.Bucket) {
		name := parked.Set.Names[0]
		i := b.Set.IndexOf(name)
		if isClosed := i >= 0 && b.Set.Closed.Has(i); at < parked.At.Wall || isClosed {
			parked.UndoChargeAt(0, u.ofLimit(name), at+u.WaitNS)
		}
	})
}

// undoParkedHold gives what a reservation hasn't used to those of its limits that were parked since.
func (bk *Books) undoParkedHold(b *bucket.Bucket, h *bucket.Hold, final bucket.Price) {
	s := h.Set.Current()
	for i := 0; s != b.Set && !h.Uncharged && i < s.KeyLimits; i++ {
		estimate := h.Price().ForLimit(s, i)
		unused := estimate - final.Instead(s.Names[i], estimate)
		if unused <= 0 || h.Unpaid.Has(i) || b.Set.HasLimitOf(s, i) {
			continue
		}
		bk.changeUnbilled(b, s, func(parked *bucket.Set) bool { return parked.HasLimitOf(s, i) && parked.Names[0] == s.Names[i] },
			func(parked *bucket.Bucket) { parked.UndoCharge(0, unused, &s.Limits[i], h.CreatedAt) })
	}
}
