package accounting

import (
	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/bucket"
	"github.com/rlstore/rlstore/internal/wire"
	"github.com/rlstore/rlstore/internal/wire/formats"
)

// Cashier is the part of [Accounts] that moves tokens into rows and wallets, and out of them. Formats up to 4
// do that in another way; see format4.go.
//
// A method that gets a bucket may change its levels, so the caller must save it afterwards.
type Cashier interface {
	// PayTake pays for a take whose verdict was applied to b just now.
	PayTake(op *bucket.Op, b *bucket.Bucket, t *Take, res *bucket.Result)
	// RecordTake completes that after b was saved, and gives the take its receipt.
	RecordTake(op *bucket.Op, t *Take, res *bucket.Result)
	// RecordHold pays for a hold that is about to be added to b. It may shorten a lease.
	RecordHold(op *bucket.Op, b *bucket.Bucket, t *Take, h *bucket.Hold)
	// RecordSync records tokens from a soft bucket. charged is what b's limits were charged for them.
	RecordSync(op *bucket.Op, b *bucket.Bucket, charged *bucket.PerLimit, res *bucket.Result)

	// CheckRefund returns a problem if the receipt of a refund can't be used. It changes nothing.
	CheckRefund(op *bucket.Op) *api.Problem
	// Refund applies a refund that has passed, and sets given to what each limit got back. It reports whether b must be saved.
	Refund(op *bucket.Op, b *bucket.Bucket, given *bucket.PerLimit) (changed bool)

	// Settle changes the charge of a reservation that has been removed to its final price, and saves its bucket.
	Settle(h *bucket.Hold, final bucket.Price) (wire.HoldResult, wire.Receipt)
	// PrepareReset brings the rows and the wallet of b's key up to date before its bucket is deleted. The credits of the
	// cancelled reservations return.
	PrepareReset(b *bucket.Bucket, cancelled []*bucket.Hold)
}

// Take says what was asked and decided about a take or a hold, and how that was paid.
type Take struct {
	Ask     bucket.Ask
	Verdict bucket.Verdict
	Charged bucket.PerLimit // to each limit; only if the verdict says that it may fall short

	Payment bucket.Payment // only in format 4
	posted  posted
	free    freeTurn
}

// ClearPayment says that nothing has been paid. It keeps the memory.
func (t *Take) ClearPayment() {
	t.Payment.Allowance, t.Payment.Draws = 0, t.Payment.Draws[:0]
	t.posted.marks, t.posted.immediate = t.posted.marks[:0], 0
}

// Cashier returns the cashier for the shard's format.
func (bk *Accounts) Cashier() Cashier {
	if bk.hasPostings() {
		return poster{bk}
	}
	return format4{bk}
}

func (bk *Accounts) hasPostings() bool { return formats.Postings.In(bk.store.Format) }

// poster is today's [Cashier]. Its methods are in post.go, settle.go and refund.go.
type poster struct{ *Accounts }
