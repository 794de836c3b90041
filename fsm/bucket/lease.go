package bucket

import (
	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/algorithm"
	"github.com/rlstore/rlstore/fsm/holds"
	"github.com/rlstore/rlstore/internal/wire"
)

// A lease is a hold whose holder spends the tokens from its own memory.
//
// A lease is charged like a take. Its tokens may be spent at any moment until it ends, so they
// also count against the burst until then. Together, the bucket and its lease holders never admit more than
// the burst at once, or more than the burst plus the refill over any interval. If leasedTokens is the sum
// of the live leases:
//
//   - A token bucket fills up to burst-leasedTokens.
//   - A new fixed window has burst-leasedTokens tokens, from which any debt is paid first.
//   - A sliding window counts leased tokens as taken just now, until their lease ends.
//
// For example, a bucket with a burst of 100 leases 30 tokens. However long it is idle, it then has at most 70,
// because the holder may spend all 30 just as another caller takes the rest.
//
// When a lease is settled, unspent tokens go back to the current window, because they counted
// there. When it expires, nothing comes back.
//
// A lease stops counting the moment it expires, even if it is removed later. To achieve this, a bucket is
// advanced from one expiry to the next.
//
// If a bucket has leases, a take can't wait for a later window, because nobody knows yet how much will be
// leased by then. A token bucket still lends, but at most burst-leasedTokens per take.
//
// Leases also differ from other holds (see [Hold]) in these ways:
//
//   - The caller says how many tokens it wants and how many it needs. It gets what it wants, but
//     at most a fair share: the available tokens divided by (number of leases + 2). So some
//     are left for later callers. If it can't get what it needs, it is denied.
//   - A lease is settled with the number of tokens spent, and the rest is given back. When it
//     expires, all of them count as spent. The end of a lease is not remembered.
//   - The policy may limit how long a lease lives.
//   - A repeated request gets the same tokens again while the lease lives.
//   - A reset of the bucket removes the lease, but its holder may still spend the tokens.
//   - If its tokens are unconfirmed usage (see package accounting), it expires with the window of that usage.
//     And when it expires or is removed, it lapses: it no longer counts against the limits, but stays for
//     [wire.LateReports], so that its report is still recorded, and only once.

// JudgeLease is like [View.Judge] for a lease. It passes if a take of need would, and its price is then what it is granted.
func (v View) JudgeLease(need, want int64, verdict *Verdict) *api.Problem {
	s := v.Set
	switch {
	case s.Off:
	case !s.Denies && s.needsStore():
		return s.errNotFromMemory()
	case need > s.minBurst: // even in shadow mode; callers send such a cost as a take
		return s.errExceedsBurst(excessOf(need, s.minBurst))
	}
	v.Priority = true // only an overflow bucket with the limits of a denied key gets here with headroom
	problem := v.Judge(&Ask{Price: Uniform(need)}, verdict)
	verdict.IsServed = verdict.Outcome == Passed // otherwise, nobody knows yet how much its holder will spend
	verdict.MayFallShort = false
	if verdict.Outcome == Passed {
		share := v.available() / int64(len(v.leases)+2)
		verdict.Price = Uniform(max(need, min(want, share)))
		verdict.Unpaid = 0 // its holder knows nothing of shadow limits
	}
	return problem
}

// RetryIfLeasesReturn returns the wait of a denial at price p, in microseconds, if all leases end with nothing spent.
func (v View) RetryIfLeasesReturn(denial *Result, p Price) (longest uint64) {
	for i := range v.Set.Limits {
		wait, missing := denial.Limits[i].RetryAfterUS, p.required(v.Set, i)-v.left(i)
		for _, lease := range v.leases {
			if missing -= lease.Cost; missing <= 0 {
				wait = min(wait, wire.CeilMicros(lease.Expires-v.At.Timestamp))
				break
			}
		}
		longest = max(longest, wait)
	}
	return longest
}

// needsStore reports whether no lease can stand in for the limits.
func (s *Set) needsStore() bool {
	hasSpecialTokens := s.CreditLimit >= 0 || s.headroom != nil
	return s.NeedsPermit || s.Pooled || hasSpecialTokens
}

// available returns the largest cost that a take can have now.
func (b *Bucket) available() int64 {
	least := int64(algorithm.MaxBurst)
	for i := range b.Set.Limits {
		if b.Set.enforcesTokens(i) {
			least = min(least, b.Left(i))
		}
	}
	return least
}

// Leases returns the number of b's live leases, and the sum of their tokens.
func (b *Bucket) Leases() (n int, tokens int64) { return len(b.leases), b.leasedTokens }

// SetLeases gives b those of some leases that are live at b.At. They must be sorted by expiry, and tokens is the sum of all.
func (b *Bucket) SetLeases(leases []*Hold, tokens int64) {
	b.leases, b.leasedTokens = leases, tokens
	if leases != nil {
		b.dropExpiredLeases()
	}
}

// dropExpiredLeases removes b's leases that have expired by b.At.
func (b *Bucket) dropExpiredLeases() {
	n := holds.CountExpired(b.leases, b.At.Timestamp)
	for _, dead := range b.leases[:n] {
		b.leasedTokens -= dead.Cost
	}
	b.leases = b.leases[n:]
}

// Clamp makes every limit leave room for b's leases.
func (b *Bucket) Clamp() {
	if b.leasedTokens != 0 {
		b.clampAll()
	}
}

func (b *Bucket) clampAll() {
	for i := range b.Set.Limits {
		b.Set.Limits[i].Clamp(&b.Levels[i], b.At.Timestamp, b.leasedTokens)
	}
}

// clampLimit makes limit i leave room for b's leases, and returns how many tokens it has lost.
func (b *Bucket) clampLimit(i int) int64 {
	if b.leasedTokens == 0 {
		return 0
	}
	return b.Set.Limits[i].Clamp(&b.Levels[i], b.At.Timestamp, b.leasedTokens)
}
