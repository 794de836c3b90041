package bucket

import (
	"github.com/rlstore/rlstore/fsm/algorithm"
	"github.com/rlstore/rlstore/fsm/calendar"
	"github.com/rlstore/rlstore/internal/wire"
)

// canBorrow reports whether a take that may wait for up to maxWaitMS can go into debt, and how long it must wait, in
// nanoseconds.
func (v View) canBorrow(p Price, maxWaitMS int64) (wait uint64, ok bool) {
	wait = v.WaitForTurn(p)
	return wait, wait <= uint64(maxWaitMS)*Millisecond && v.canCharge(p, wait) && !v.wouldPausePool(p, wait)
}

// wouldPausePool reports whether a turn after a pause would be charged to a later window of the pool, which holds all its keys back.
func (v View) wouldPausePool(p Price, wait uint64) bool {
	return v.PausedFor > 0 && !v.countsAlike(v.Set.KeyLimits, int64(min(wait, v.wait(p))), int64(wait))
}

// canCharge reports whether the limits lend p to a take that goes ahead after wait.
func (v View) canCharge(p Price, wait uint64) bool {
	if wait > 0 && !v.canLend(p) {
		return false
	}
	var trial Bucket // only a limit knows how large a debt its level can store
	trial.CopyFrom(v.Bucket)
	v.Bucket = &trial
	return v.charge(p, wait, nil) && v.hasHeadroom(p)
}

// canLend reports whether a take at price p may wait for its tokens; see credits.go and lease.go.
func (v View) canLend(p Price) bool {
	s := v.Set
	for i := 0; s.Closed != 0 && i < len(s.Limits); i++ {
		if s.Closed.Has(i) && !s.IsShadow(i) && p.ForLimit(s, i) > 0 {
			return false
		}
	}
	if i := s.CreditLimit; i >= 0 && !s.Overage.Has(i) && max(0, v.left(i)) < p.ForLimit(s, i) {
		return false
	}
	if v.leasedTokens == 0 {
		return true
	}
	for i := range s.Limits {
		l := &s.Limits[i]
		lends := l.Algorithm.Traits().Refills && p.ForLimit(s, i) <= l.Burst-v.leasedTokens
		if !lends && !s.IsShadow(i) {
			return false
		}
	}
	return true
}

// wait returns the nanoseconds until a take at price p passes.
func (v View) wait(p Price) (longest uint64) {
	for i := range v.Set.Limits {
		if !v.Set.IsShadow(i) {
			longest = max(longest, v.limitWait(i, p.ForLimit(v.Set, i)))
		}
	}
	return longest
}

// retryAfter returns the nanoseconds after which a denied take passes, possibly with a wait. wait is v.wait(p).
//
// If the tokens arrive in 23s and the take may wait for 20s, it can retry in 3s. But that needs a loan, which a
// limit may not allow. If no loan is possible, the result is the whole wait.
func (v View) retryAfter(wait uint64, p Price, maxWaitMS int64) uint64 {
	isEndless := wait > calendar.MaxTime || v.At.Timestamp+wait < wait
	if isEndless || !v.canLend(p) {
		return wait
	}
	retry := wait - min(wait, uint64(maxWaitMS)*Millisecond)
	for i := range v.Set.Limits {
		if !v.Set.IsShadow(i) {
			retry = max(retry, v.Set.Limits[i].UntilLends(v.At.Timestamp, wait))
		}
	}
	switch {
	case retry == 0: // the debt is as large as a level can store
		return wait
	case v.leasedTokens != 0: // canLend has shown that all limits are token buckets, which can lend at any time
		return retry
	}
	later := *v.Bucket // try it, because the debt may still be too large
	later.Refill(v.At.ShiftTo(v.At.Timestamp + retry))
	if _, ok := (View{Bucket: &later, Priority: v.Priority, IsShared: v.IsShared}).canBorrow(p, maxWaitMS); !ok {
		return wait
	}
	return retry
}

// CountsAlike reports whether b's limits count a take in the same windows after two different waits.
func (b *Bucket) CountsAlike(shorterUS, longerUS uint64) bool {
	return b.countsAlike(0, int64(shorterUS)*1000, int64(longerUS)*1000)
}

// countsAlike is like CountsAlike for the limits from first on, and nanoseconds.
func (b *Bucket) countsAlike(first int, shorter, longer int64) bool {
	early, late := b.At.Wall+shorter, b.At.Wall+longer
	for i := first; i < len(b.Set.Limits); i++ {
		l := &b.Set.Limits[i]
		traits := l.Algorithm.Traits()
		if !traits.Window || b.Set.neverDenies(i) {
			continue
		}
		isAlike := false
		if traits.Calendar {
			isAlike = l.Calendar().Count(early, late) <= 0
		} else if traits.Resets {
			isAlike = l.IsSameWindow(&b.Levels[i], b.At, b.At.Timestamp+uint64(shorter), b.At.Timestamp+uint64(longer))
		}
		if !isAlike {
			return false
		}
	}
	return true
}

// limitWait returns how long a take of cost has to wait for limit i; see algorithm.Limit.Wait. It assumes
// that all leases run until they expire.
func (v View) limitWait(i int, cost int64) uint64 {
	l, reserved := &v.Set.Limits[i], v.Set.reserved(i, v.Priority)
	switch {
	case cost == 0, v.Set.Overage.Has(i), i == v.Set.CreditLimit && v.left(i) >= cost:
		return 0
	case v.Set.Closed.Has(i):
		return wire.DenyRetry // only another plan helps, and it may come at any time
	case i == v.Set.CreditLimit:
		return v.creditWait(cost + reserved)
	case reserved > 0 && l.CountsPermits():
		return v.permitWait(l.Burst - reserved)
	}
	cost = min(cost+reserved, max(cost, l.Burst))
	if len(v.leases) == 0 {
		return l.Wait(&v.Levels[i], v.At, cost, 0)
	}
	f := v.forecast(i)
	for _, lease := range v.leases {
		if w := l.Wait(&f.level, f.at, cost, f.leasedTokens); w < lease.Expires-f.at.Timestamp {
			return f.waitFrom(v.At, w)
		}
		f.expire(lease)
	}
	return f.waitFrom(v.At, l.Wait(&f.level, f.at, cost, 0))
}

// cappedWait is like limitWait, but a cost that can never pass counts as the burst.
func (v View) cappedWait(i int, cost int64) uint64 {
	if i != v.Set.CreditLimit && !v.Set.Closed.Has(i) {
		cost = min(cost, v.Set.Limits[i].Burst)
	}
	return v.limitWait(i, cost)
}

// UntilFresh returns the nanoseconds until limit i is fresh, if nobody takes tokens and all leases run until they
// expire. For a concurrency limit, see [Bucket.describePermits].
func (b *Bucket) UntilFresh(i int) uint64 {
	l := &b.Set.Limits[i]
	if b.Credits.Debt > 0 && i == b.Set.CreditLimit && l.Burst > 0 {
		return b.creditWait(l.Burst)
	}
	if len(b.leases) == 0 { // every take gets here, so skip the forecast
		return l.UntilFresh(&b.Levels[i], b.At)
	}
	f := b.forecast(i)
	for _, lease := range b.leases {
		f.expire(lease)
	}
	return f.waitFrom(b.At, l.UntilFresh(&f.level, f.at))
}

// forecast predicts one level, assuming that nobody takes tokens and all leases run until they
// expire.
type forecast struct {
	limit        *algorithm.Limit
	level        algorithm.Level
	at           algorithm.Moment
	leasedTokens int64
}

func (b *Bucket) forecast(i int) forecast {
	return forecast{&b.Set.Limits[i], b.Levels[i], b.At, b.leasedTokens}
}

// expire advances the level to the expiry of the next lease, and removes that lease.
func (f *forecast) expire(lease *Hold) {
	at := f.at.ShiftTo(lease.Expires)
	f.limit.Advance(&f.level, f.at.Timestamp, at, f.leasedTokens)
	f.limit.Clamp(&f.level, at.Timestamp, f.leasedTokens)
	f.at = at
	f.leasedTokens -= lease.Cost
}

// waitFrom converts a wait that begins at f.at to one that begins at start.
func (f *forecast) waitFrom(start algorithm.Moment, wait uint64) uint64 {
	if wait == algorithm.Never {
		return wait
	}
	return f.at.Timestamp - start.Timestamp + wait
}
