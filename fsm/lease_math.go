package fsm

import "github.com/rlstore/rlstore/api"

// How leases change the levels of their bucket.
//
// A lease is charged like a take. Its tokens may be spent at any moment until it ends, so they
// also count against the burst until then. Together, the bucket and its lease holders never admit more than
// the burst at once, or more than the burst plus the refill over any interval. If leasedTokens is the sum
// of the live leases:
//
//   - A token bucket fills up to burst-leasedTokens.
//   - A new fixed window has burst-leasedTokens tokens, from which any debt is paid first.
//   - In a sliding window, leased tokens count as used in the current window. When the next one
//     begins, they move there.
//
// When a lease is settled, unspent tokens go back to the current window, because they counted
// there. When it expires, nothing comes back.
//
// A lease counts exactly until it expires, even if it is removed later. To do so, a bucket is
// advanced from one expiry to the next.
//
// If a bucket has leases, no take can wait for its windows, because nobody knows yet what will
// be leased then. A token bucket still lends, but at most burst-leasedTokens per take.

// clamp caps the tokens left at burst-leasedTokens, and returns how many it removed.
func (l *limit) clamp(v *level, leasedTokens int64) int64 {
	switch l.algorithm {
	case api.Concurrency:
		return 0
	case api.SlidingWindow:
		excess := max(0, leasedTokens-v.tokens)
		v.tokens += excess
		return excess
	}
	excess := v.tokens - (l.burst - leasedTokens)
	if excess < 0 {
		return 0
	}
	v.tokens -= excess
	if l.algorithm == api.TokenBucket {
		v.extra = 0 // the fraction of a token
	}
	return excess
}

// clamp applies [limit.clamp] to every limit.
func (b *bucket) clamp() {
	for i := range b.set.limits {
		b.set.limits[i].clamp(&b.levels[i], b.leasedTokens)
	}
}

// canLend reports whether a take of cost may wait for its tokens.
func (b *bucket) canLend(cost price) bool {
	if b.leasedTokens == 0 {
		return true
	}
	for i := range b.set.limits {
		if l := &b.set.limits[i]; l.algorithm != api.TokenBucket || cost.forLimit(b.set, i) > l.burst-b.leasedTokens {
			return false
		}
	}
	return true
}

// available returns the largest cost that a take can have now.
func (b *bucket) available() int64 {
	least := int64(maxBurst)
	for i := range b.set.limits {
		if l := &b.set.limits[i]; l.algorithm != api.Concurrency {
			least = min(least, l.left(b.levels[i], b.at.now))
		}
	}
	return least
}

// chargeSpent charges tokens that were already spent. The debt may grow as large as a level can store.
func (b *bucket) chargeSpent(cost int64) {
	for i := range b.set.limits {
		l, v := &b.set.limits[i], &b.levels[i]
		switch l.algorithm {
		case api.Concurrency:
		case api.SlidingWindow:
			v.tokens = min(v.tokens+cost, maxBurst)
		default:
			v.tokens = max(v.tokens-cost, l.burst-maxBurst)
		}
	}
}

// returnLeased gives back the unspent tokens of a lease that has just been removed.
func (b *bucket) returnLeased(tokens int64) {
	for i := range b.set.limits {
		l, v := &b.set.limits[i], &b.levels[i]
		switch l.algorithm {
		case api.Concurrency:
		case api.SlidingWindow:
			v.tokens = max(0, v.tokens-tokens)
		default:
			v.tokens += tokens
		}
	}
	b.clamp()
}

// dropExpiredLeases removes the leases that have expired by b.at from b.
func (b *bucket) dropExpiredLeases() {
	n := countExpired(b.leases, b.at.now)
	for _, dead := range b.leases[:n] {
		b.leasedTokens -= dead.cost
	}
	b.leases = b.leases[n:]
}

// forecast is the future of one level if nobody takes tokens and all leases run until they
// expire.
type forecast struct {
	limit        *limit
	level        level
	at           moment
	leasedTokens int64
}

func (b *bucket) forecast(i int) forecast {
	return forecast{&b.set.limits[i], b.levels[i], b.at, b.leasedTokens}
}

// expire advances the level to the expiry of n, the next lease to expire, and removes n.
func (f *forecast) expire(n *holdNode) {
	at := f.at.shiftTo(n.expires)
	f.limit.advance(&f.level, f.at.now, at, f.leasedTokens)
	f.limit.clamp(&f.level, f.leasedTokens)
	f.at = at
	f.leasedTokens -= n.cost
}

// wait is like [limit.wait], but assumes that no more leases expire.
func (f *forecast) wait(cost int64) uint64 {
	switch f.limit.algorithm {
	case api.FixedWindow:
		return f.limit.windowWait(f.level, f.at.wall, cost, f.leasedTokens)
	case api.SlidingWindow:
		return f.limit.slidingWait(f.level, f.at.now, cost, f.leasedTokens)
	}
	if cost > f.limit.burst-f.leasedTokens {
		return never
	}
	return f.limit.untilTokens(f.level, cost)
}

// limitWait returns how long a take of cost has to wait for limit i; see limit.wait. It assumes
// that all leases run until they expire.
func (b *bucket) limitWait(i int, cost int64) uint64 {
	l := &b.set.limits[i]
	if b.leasedTokens == 0 || cost == 0 || l.algorithm == api.Concurrency {
		return l.wait(b.levels[i], b.at, cost)
	}
	f := b.forecast(i)
	for _, n := range b.leases {
		if w := f.wait(cost); w < n.expires-f.at.now {
			return f.at.now - b.at.now + w
		}
		f.expire(n)
	}
	if w := l.wait(f.level, f.at, cost); w != never {
		return f.at.now - b.at.now + w
	}
	return never
}

// untilFresh returns the nanoseconds until limit i is fresh, if nobody takes tokens and all
// leases run until they expire.
func (b *bucket) untilFresh(i int) uint64 {
	l := &b.set.limits[i]
	if b.leasedTokens == 0 || l.algorithm == api.Concurrency {
		return l.untilFresh(b.levels[i], b.at)
	}
	f := b.forecast(i)
	for _, n := range b.leases {
		f.expire(n)
	}
	if w := l.untilFresh(f.level, f.at); w != never {
		return f.at.now - b.at.now + w
	}
	return never
}
