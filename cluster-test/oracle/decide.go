package oracle

import (
	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/wire"
)

// This file models the operations that need only a bucket. The rules are in docs/http-api.md.

// take applies a take, and reports whether the levels changed.
func (b *bucket) take(op *Op) (out outcome, changed bool) {
	switch tooHigh := b.neverAdmits(op.Price()); {
	case b.set.Off:
		return b.allow(), false
	case b.set.permits && b.set.Action != wire.Deny:
		return fail(api.PermitRequired), false
	case b.blockedFor > 0 && (op.Overdraw || !tooHigh):
		return b.refuse(op.Price(), 0), false
	case op.Overdraw && b.overdraw(op.Price()):
		if b.set.Limits[0].old { // the reported wait caps cost at the smallest burst
			return b.refuse(Price{min(op.Cost, b.set.minBurst), op.costs}, 0), true
		}
		return b.refuse(op.Price(), 0), true
	case tooHigh && b.set.shadow:
		out = b.allow()
		out.answer.Shadowed = true
		return out, false
	case tooHigh:
		return fail(api.CostExceedsBurst), false
	}
	unpaid := b.unpaid(op.Price())
	wait, ok := b.borrow(op.Price(), op.maxWait)
	if !ok {
		return b.refuse(op.Price(), op.maxWait), false
	}
	out = b.allowDespite(unpaid, op.Price())
	out.answer.WaitMS = millis(wait)
	return out, true
}

// peek describes the bucket, with the wait for one token.
func (b *bucket) peek() outcome { return outcome{verdict: Peeked, answer: b.describe(b.scarcest(), 1)} }

// allow answers an operation that has passed.
func (b *bucket) allow() outcome {
	a := b.describe(b.scarcest(), 0)
	a.Allowed = true
	return outcome{verdict: Allowed, answer: a}
}

// refuse answers a take that exceeds a limit.
func (b *bucket) refuse(cost Price, maxWait int64) outcome {
	out := outcome{verdict: Denied, answer: b.deny(cost, maxWait)}
	if b.set.shadow {
		out.verdict, out.answer.Allowed, out.answer.Shadowed = Allowed, true, true
	}
	return out
}

// overdraw charges a take only if it exceeds a limit, and reports whether it does. A limit may go below
// zero by at most its burst, but a fixed window stops at zero.
func (b *bucket) overdraw(cost Price) (over bool) {
	over = !b.admits(cost)
	for i := 0; over && i < len(b.levels); i++ {
		l := &b.set.Limits[i]
		room := b.creditOf(i)
		if l.resets() {
			room = b.left(i)
		}
		if room > 0 && cost.Of(l) > 0 {
			l.spend(b.levels[i], b.at, min(cost.Of(l), room), 0)
		}
	}
	return over
}

// Buckets decides plain takes without a log. It doesn't know the time of day, so it can't decide fixed windows.
type Buckets map[BucketName]*bucket

// Take returns the answer to a take at this cluster time, or nil if it fails.
func (bs Buckets) Take(set *LimitSet, key string, cost int64, now uint64) *Answer {
	name := set.bucket(key)
	if bs[name] == nil {
		bs[name] = fresh(set, instant{now: now})
	}
	bs[name].advance(instant{now: now})
	out, _ := bs[name].take(&Op{Cost: cost})
	return out.answer
}
