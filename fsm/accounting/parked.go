package accounting

import (
	"slices"

	"github.com/rlstore/rlstore/fsm/bucket"
	"github.com/rlstore/rlstore/fsm/ledger"
	"github.com/rlstore/rlstore/fsm/meter"
)

// An edit or an override can take a limit away from a key, and the store then parks its level. Refunds and commits still reach that
// level, so the key has the right number of tokens when the limit returns.

// giveToParked is [Accounts.giveBack] for the parked levels of a meter. It leaves them with at least what their window's row has
// included, because they haven't paid for any tokens since they were parked.
func (bk *Accounts) giveToParked(b *bucket.Bucket, mt *meter.Meter, back *ledger.Returned, at int64) {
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

// changeParked calls change for the parked levels that a meter has followed.
func (bk *Accounts) changeParked(b *bucket.Bucket, mt *meter.Meter, change func(parked *bucket.Bucket)) {
	if isKeysOwn(b) {
		bk.store.ChangeParked(b, func(s *bucket.Set) bool { return wasFollowedBy(s, mt) }, change)
	}
}

// wasFollowedBy reports whether the rows of a meter stand for the windows of a parked level.
func wasFollowedBy(parked *bucket.Set, mt *meter.Meter) bool {
	isNamed := parked.HasMeter(mt.Name) || parked.Names[0] == mt.Name || parked.Names[0] == mt.Follows
	return (isNamed || mt.HasCredits && parked.CreditLimit == 0) && parked.Limits[0].Algorithm.Traits().Calendar
}

// changeUnbilled calls change for the parked levels that match, unless a meter of b or of other has followed them.
func (bk *Accounts) changeUnbilled(b *bucket.Bucket, other *bucket.Set, matches func(*bucket.Set) bool, change func(*bucket.Bucket)) {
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
func (bk *Accounts) refundClosed(b *bucket.Bucket, i int, tokens int64) {
	hasName := func(s *bucket.Set) bool { return s.Names[0] == b.Set.Names[i] }
	bk.changeUnbilled(b, b.Set, hasName, func(parked *bucket.Bucket) { parked.Refund(0, tokens) })
}

// undoParkedTake gives a refund with a receipt to the levels that were parked after its take.
func (bk *Accounts) undoParkedTake(b *bucket.Bucket, u *undo) {
	if !u.isSealed || u.seal.Partial {
		return
	}
	bk.changeUnbilled(b, b.Set, func(*bucket.Set) bool { return true }, func(parked *bucket.Bucket) {
		parked.UndoChargeAt(0, u.ofLimit(parked.Set.Names[0]), u.At+u.WaitNS-u.seal.AgoNS)
	})
}

// settleParked settles a reservation with those of its limits that were parked since.
func (bk *Accounts) settleParked(b *bucket.Bucket, h *bucket.Hold, final bucket.Price) {
	s := h.Set.Current()
	for i := 0; s != b.Set && !h.Uncharged && i < s.KeyLimits; i++ {
		estimate := h.Price().ForLimit(s, i)
		extra := final.Instead(s.Names[i], estimate) - estimate
		if isUnpaid := extra > 0 && b.Set.IsClosed(s.Names[i]); extra == 0 || isUnpaid || b.Set.HasLimitOf(s, i) {
			continue
		}
		bk.changeUnbilled(b, s, func(parked *bucket.Set) bool { return parked.HasLimitOf(s, i) }, func(parked *bucket.Bucket) {
			if extra > 0 {
				charged, _ := parked.Borrow(0, extra)
				bk.settlement.SparedParked = bk.settlement.SparedParked || charged < extra
			} else if !h.Unpaid.Has(i) {
				parked.UndoCharge(0, -extra, &s.Limits[i], h.CreatedAt)
			}
		})
	}
}
