package oracle

import (
	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/wire"
)

// decide applies an operation to a bucket, and reports whether the levels changed. e is the ending of the operation's
// hold, or nil.
func decide(op *Op, b *bucket, e *ending) (out outcome, changed bool) {
	switch op.Kind {
	case wire.Take:
		if b.set.Off { // "a take passes, and nothing is charged"
			a := b.describe(b.scarcest(), 0)
			a.Allowed = true
			return outcome{verdict: Allowed, answer: a}, false
		}
		if b.set.permits { // since an edit: "used through permits only"
			return fail(api.PermitRequired), false
		}
		if op.overdraw && b.overdraw(op.Price()) {
			// The reported wait caps cost at the smallest burst, even if that limit has its own cost.
			return b.refuse(Price{min(op.Cost, b.set.minBurst), op.costs}, 0), true
		}
		// "cost-exceeds-burst: could never pass"
		if op.Price().exceedsBurst(b.set) && b.set.shadow {
			a := b.describe(b.scarcest(), 0)
			a.Allowed, a.Shadowed = true, true
			return outcome{verdict: Allowed, answer: a}, false
		}
		if op.Price().exceedsBurst(b.set) {
			return fail(api.CostExceedsBurst), false
		}
		// "A take is charged to all of them or to none. A denial spends nothing
		// and changes nothing."
		wait, ok := b.borrow(op.Price(), op.maxWait)
		if !ok {
			return b.refuse(op.Price(), op.maxWait), false
		}
		a := b.describe(b.scarcest(), 0)
		a.Allowed, a.WaitMS = true, millis(wait)
		return outcome{verdict: Allowed, answer: a}, true
	case wire.Reserve, wire.Acquire:
		return decideHold(op, b, e)
	case wire.Lease:
		return decideLease(op, b, e)
	case wire.Sync:
		return decideSync(op, b)
	case wire.Peek: // "the bucket's state"; when a take of 1 would pass
		return outcome{verdict: Peeked, answer: b.describe(b.scarcest(), 1)}, false
	case wire.Refund: // "give tokens back (never above the burst)"
		var given []int64
		for i, v := range b.levels {
			l := &b.set.Limits[i]
			given = append(given, l.giveBack(v, b.at, op.Price().Of(l))-l.clamp(v, b.leased()))
			changed = changed || given[i] > 0
		}
		binding := b.scarcest()
		a := b.describe(binding, 1)
		a.Refunded = given[binding] // "tokens given back to the limit that binds"
		return outcome{verdict: Refunded, answer: a}, changed
	default: // "forget the bucket"
		return outcome{verdict: WasReset}, true
	}
}

// refuse answers a take that exceeds a limit.
func (b *bucket) refuse(cost Price, maxWait int64) outcome {
	out := outcome{verdict: Denied, answer: b.deny(cost, maxWait)}
	if b.set.shadow { // "a denial becomes allowed, shadowed"
		out.verdict, out.answer.Allowed, out.answer.Shadowed = Allowed, true, true
	}
	return out
}

// overdraw charges a take only if it exceeds a limit, and reports whether it does. "The bucket may go below
// zero, by at most its burst", but "a fixed window stops at zero".
func (b *bucket) overdraw(cost Price) (over bool) {
	over = !b.admits(cost)
	for i := 0; over && i < len(b.levels); i++ {
		l := &b.set.Limits[i]
		floor := max(-l.Burst, l.Burst-maxNumber)
		if l.Algorithm == wire.FixedWindow {
			floor = 0
		}
		if room := b.left(i) - floor; room > 0 && cost.Of(l) > 0 {
			l.spend(b.levels[i], b.at, min(cost.Of(l), room), 0)
		}
	}
	return over
}

// Buckets decides plain takes without a log. It doesn't know the time of day, so it can't decide fixed windows.
type Buckets map[BucketName]*bucket

// Take returns the answer to a take at this cluster time, or nil if it fails.
func (bs Buckets) Take(set *Set, key string, cost int64, now uint64) *Answer {
	name := set.bucket(key)
	bs[name] = possible(bs[name], set, instant{now: now})[0]
	out, _ := decide(&Op{Kind: wire.Take, Set: set, Key: key, Cost: cost}, bs[name], nil)
	return out.answer
}
