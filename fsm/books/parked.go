package books

import (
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

// changeParked calls change for the parked levels with windows that a meter has followed.
func (bk *Books) changeParked(b *bucket.Bucket, mt *meter.Meter, change func(parked *bucket.Bucket)) {
	if !isKeysOwn(b) {
		return
	}
	isOfMeter := func(s *bucket.Set) bool {
		isNamed := s.HasMeter(mt.Name) || s.Names[0] == mt.Name || s.Names[0] == mt.Follows
		return (isNamed || mt.HasCredits && s.CreditLimit == 0) && s.Limits[0].Algorithm.Traits().Calendar
	}
	bk.store.ChangeParked(b, isOfMeter, change)
}
