package fsm

import "github.com/rlstore/rlstore/api"

// How leases change the levels of their bucket.
//
// A lease is charged like a take. Its tokens may be spent at any moment until it ends, so they
// also count against the burst until then. So the bucket and the holders of its leases together
// never let more pass at once than the burst, and over any interval never more than the burst
// and the refill. If leasedTokens is the sum of the live leases:
//
//   - A token bucket fills up to burst-leasedTokens.
//   - A new fixed window has burst-leasedTokens tokens, also to pay a debt.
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
// be leased then. A token bucket still lends, but no more than it fills up to.

// clamp lowers the tokens left so that together with leasedTokens they are at most the burst. It
// returns by how many.
func (l *limit) clamp(v *level, leasedTokens int64) int64 {
	switch l.algorithm {
	case api.Concurrency:
		return 0
	case api.SlidingWindow:
		by := max(0, leasedTokens-v.tokens)
		v.tokens += by
		return by
	}
	by := v.tokens - (l.burst - leasedTokens)
	if by < 0 {
		return 0
	}
	v.tokens -= by
	if l.algorithm == api.TokenBucket {
		v.extra = 0 // the fraction of a token
	}
	return by
}

// clamp does the same for every limit.
func (b *bucket) clamp() {
	for i := range b.set.limits {
		b.set.limits[i].clamp(&b.levels[i], b.leasedTokens)
	}
}

// lends reports whether a take of cost may wait for its tokens.
func (b *bucket) lends(cost price) bool {
	if b.leasedTokens == 0 {
		return true
	}
	for i := range b.set.limits {
		if l := &b.set.limits[i]; l.algorithm != api.TokenBucket || cost.of(b.set, i) > l.burst-b.leasedTokens {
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

// owe charges cost tokens that were spent already. The debt may be as large as a level can store.
func (b *bucket) owe(cost int64) {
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

// unlease gives back tokens of a lease that has just been removed.
func (b *bucket) unlease(tokens int64) {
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

// countLeases gives b its live leases.
func (t *holds) countLeases(b *bucket, hash uint64, key string) {
	b.leases, b.leasedTokens = nil, 0
	if t.leaseCount[hash] == 0 {
		return
	}
	of := t.byBucket[bucketName{b.set.keyspace, key}]
	if of == nil {
		return
	}
	b.leases, b.leasedTokens = of.leases, of.leasedTokens
	b.endLeases()
	if b.leasedTokens != 0 {
		b.clamp()
	}
}

// endLeases removes the leases from b that have expired by b.at.
func (b *bucket) endLeases() {
	n := expiredHolds(b.leases, b.at.now)
	for _, gone := range b.leases[:n] {
		b.leasedTokens -= gone.cost
	}
	b.leases = b.leases[n:]
}

// advanceLeased advances a stored bucket to at, from one expiry of a lease to the next.
func (m *Buckets) advanceLeased(b *bucket, hash uint64, key string, at moment) {
	if m.holds.leaseCount[hash] != 0 {
		if t := m.holds.byBucket[bucketName{b.set.keyspace, key}]; t != nil {
			b.leases, b.leasedTokens = t.leases, t.leasedTokens
			for b.endLeases(); b.leasedTokens != 0 && b.leases[0].expires <= at.now; b.endLeases() {
				b.advance(at.to(b.leases[0].expires))
			}
		}
	}
	b.advance(at)
}

// forecast is the future of one level if nobody takes tokens and all leases run until they
// expire.
type forecast struct {
	l            *limit
	v            level
	at           moment
	leasedTokens int64
}

func (b *bucket) forecast(i int) forecast {
	return forecast{&b.set.limits[i], b.levels[i], b.at, b.leasedTokens}
}

// expire advances the level to the expiry of n, the next lease to expire, and removes n.
func (f *forecast) expire(n *holdNode) {
	at := f.at.to(n.expires)
	f.l.advance(&f.v, f.at.now, at, f.leasedTokens)
	f.l.clamp(&f.v, f.leasedTokens)
	f.at = at
	f.leasedTokens -= n.cost
}

// wait is limit.wait if all leases stay.
func (f *forecast) wait(cost int64) uint64 {
	switch f.l.algorithm {
	case api.FixedWindow:
		return f.l.windowWait(f.v, f.at.wall, cost, f.leasedTokens)
	case api.SlidingWindow:
		return f.l.slidingWait(f.v, f.at.now, cost, f.leasedTokens)
	}
	if cost > f.l.burst-f.leasedTokens {
		return never
	}
	return f.l.untilTokens(f.v, cost)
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
	if w := l.wait(f.v, f.at, cost); w != never {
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
	if w := l.untilFresh(f.v, f.at); w != never {
		return f.at.now - b.at.now + w
	}
	return never
}
