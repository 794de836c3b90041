package fsm

import (
	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/algorithm"
	"github.com/rlstore/rlstore/fsm/calendar"
	"github.com/rlstore/rlstore/fsm/internal/table"
)

const millisecond = 1_000_000 // in nanoseconds

// bucket is the unpacked state of one key under one policy.
type bucket struct {
	key   string      // may alias the entry
	place table.Place // of its record; storing or deleting any bucket makes it invalid

	edition
	parked bool                       // it belongs in state.parked
	edit   editKind                   // how the limits of the bucket or its pool differ from the stored ones
	at     algorithm.Moment           // the time of the levels; a record stores only at.Stamp
	levels [maxLimits]algorithm.Level // only the first len(set.limits) are used

	metersEdited bool // the edit may concern how usage is recorded; see Machine.followMeters
	revived      bool // it has no record, but got a parked level back

	// Nanoseconds for which the key of the current operation is denied in any case; see block.go. Loading leaves it
	// alone, because the key may have no bucket.
	blockedFor uint64
	priority   bool // of the current operation; loading leaves it alone, too

	credits purse

	// The live permits, sorted by expiry, if the set has a concurrency limit. Aliases Machine.holds.
	permits []*hold

	// The live leases, sorted by expiry. Usually there are none. See lease.go.
	//
	// Invariant between operations: clamp would change nothing.
	leases       []*hold
	leasedTokens int64 // their sum
}

// editKind says how much an edit changes. The later kinds include the earlier ones.
type editKind uint8

const (
	unedited   editKind = iota
	edited              // the set or the revision is another one
	renumbered          // see limitSet.changesNumbersOf
)

// init gives b the levels of a new, full bucket.
func (b *bucket) init(e edition, at algorithm.Moment) {
	s := e.set
	b.edition = e
	b.at = at
	b.leases, b.leasedTokens = nil, 0
	for i := range s.limits {
		b.levels[i] = s.limits[i].Fresh(at)
	}
}

// advance moves b forward to the given moment, which must not be before b.at.
func (b *bucket) advance(at algorithm.Moment) {
	for i := range b.set.limits {
		b.set.limits[i].Advance(&b.levels[i], b.at.Stamp, at, b.leasedTokens)
	}
	b.at = at
	if b.leasedTokens != 0 {
		b.clamp()
	}
}

// isFresh reports whether b is equivalent to a new bucket at the given moment, ignoring its holds.
func (b *bucket) isFresh(at algorithm.Moment) bool {
	for i := range b.set.limits {
		if !b.set.limits[i].IsFresh(b.levels[i], b.at.Stamp, at) {
			return false
		}
	}
	return true
}

// adopt switches b to the limits of e. b must already be advanced.
//
// If an operation's limits differ from the bucket's, the policy has been edited. Then:
//
//   - The set with the higher revision wins, and appears in the reply. So a node with an old
//     copy of the catalog can't bring back old limits. In a tie, the operation's set wins. Ties occur when
//     the cluster's enforcement changes, which doesn't raise the policies' revisions.
//   - Limits are matched by name. The old limit is first advanced to now, and then converted; see
//     [algorithm.Limit.Convert].
//   - A new limit starts fresh. A removed one is forgotten, unless [Machine.adopt] parks it.
//   - The result is stored even if the operation is denied, but not after an error; see [Machine.storeIfEdited].
//
// Buckets that get no operation are switched by their leader; see [Machine.Switches].
func (b *bucket) adopt(e edition) {
	if b.edition == e || b.revision > e.revision {
		return
	}
	s := e.set
	if b.edit = max(b.edit, edited); b.set == s {
		b.revision = e.revision
		return
	}
	old := *b
	for i := range s.limits {
		b.levels[i] = old.convertedLevel(s, i)
	}
	b.edition = e
	b.metersEdited = b.metersEdited || s.meters != nil || s.keeps != nil || old.set.keeps != nil
	if e.revision > old.revision && s.changesNumbersOf(old.set) {
		b.edit = renumbered
	}
	if b.leasedTokens != 0 {
		b.clamp()
	}
}

// convertedLevel returns the level that limit i of s would have if b adopted s.
func (b *bucket) convertedLevel(s *limitSet, i int) algorithm.Level {
	if j := b.set.indexOf(s.limitNames[i]); j >= 0 {
		return b.set.limits[j].Convert(b.levels[j], b.at, &s.limits[i])
	}
	return s.limits[i].Fresh(b.at)
}

// leftInAll returns the tokens of limit i, including its credits. A negative result is a debt.
func (b *bucket) leftInAll(i int) int64 {
	left := b.set.limits[i].Left(b.levels[i], b.at.Stamp)
	if b.drawsOnCredits(i) {
		return max(0, left) + b.credits.balance - b.credits.debt
	}
	return left
}

// left returns the part of leftInAll that the current operation may use.
func (b *bucket) left(i int) int64 { return b.leftInAll(i) - b.set.reserved(i, b.priority) }

// total returns the size of limit i, plus the credits that the key has or has spent in this window.
func (b *bucket) total(i int) int64 {
	if b.drawsOnCredits(i) {
		return b.set.limits[i].Burst + b.credits.balance + b.credits.spent
	}
	return b.set.limits[i].Burst
}

// allows reports whether every enforced limit can pay p, and the key isn't blocked.
func (b *bucket) allows(p price) bool {
	for i := range b.set.limits {
		if n := p.required(b.set, i); n > 0 && b.left(i) < n && !b.set.isShadow(i) {
			return false
		}
	}
	return b.blockedFor == 0
}

// charge deducts price p from the limits, for a caller that acts after wait. It returns
// false if a limit can't lend that much, in which case b is invalid.
func (b *bucket) charge(p price, wait uint64) bool {
	ok := true
	for i := range b.set.limits {
		l, v := &b.set.limits[i], &b.levels[i]
		switch n := p.forLimit(b.set, i); {
		case n == 0:
		case b.drawsOnCredits(i):
			b.spend(n)
		case !b.set.isShadow(i):
			ok = l.Charge(v, b.at, n, wait) && ok
		case b.left(i) >= n:
			l.Charge(v, b.at, n, 0)
		}
	}
	return ok
}

// borrow charges a take that may wait for up to maxWaitMS, going into debt if necessary.
// It returns how long the take must wait, in nanoseconds. If ok is false, the take is denied,
// and b is unchanged.
func (b *bucket) borrow(p price, maxWaitMS int64) (wait uint64, ok bool) {
	wait = b.wait(p)
	if wait > uint64(maxWaitMS)*millisecond || wait > 0 && !b.canLend(p) {
		return wait, false
	}
	levels, credits := b.levels, b.credits
	if ok = b.charge(p, wait) && b.hasHeadroom(p); !ok {
		b.levels, b.credits = levels, credits
	}
	return wait, ok
}

// wait returns the nanoseconds until a take at price p passes.
func (b *bucket) wait(p price) (longest uint64) {
	for i := range b.set.limits {
		if !b.set.isShadow(i) {
			longest = max(longest, b.limitWait(i, p.forLimit(b.set, i)))
		}
	}
	return longest
}

// retryAfter returns the nanoseconds after which a denied take passes, possibly with a wait. wait is b.wait(p).
//
// If the tokens arrive in 23s and the take may wait for 20s, it can retry in 3s. But that needs a loan, which a
// limit may refuse. If no loan is possible, the result is the whole wait.
func (b *bucket) retryAfter(wait uint64, p price, maxWaitMS int64) uint64 {
	if maxWaitMS == 0 || wait > calendar.MaxTime || b.at.Stamp+wait < wait || !b.canLend(p) {
		return wait
	}
	retry := wait - min(wait, uint64(maxWaitMS)*millisecond)
	for i := range b.set.limits {
		if !b.set.isShadow(i) {
			retry = max(retry, b.set.limits[i].UntilLends(b.at.Stamp, wait))
		}
	}
	switch {
	case retry == 0: // the debt is as large as a level can store
		return wait
	case b.leasedTokens != 0: // canLend has shown that all limits are token buckets, which can lend at any time
		return retry
	}
	later := *b // try it, because the debt may still be too large
	later.advance(b.at.ShiftTo(b.at.Stamp + retry))
	if _, ok := later.borrow(p, maxWaitMS); !ok {
		return wait
	}
	return retry
}

// undoHold undoes part of h's charge to limit i, and returns how many tokens it gave back.
func (b *bucket) undoHold(i int, tokens int64, h *hold) (given int64) {
	j := h.set.indexOf(b.set.limitNames[i])
	if j < 0 || h.unpaid.has(j) {
		return 0
	}
	return b.undoCharge(i, tokens, &h.set.current().limits[j], h.createdAt)
}

// undoCharge calls [algorithm.Limit.UndoCharge] for limit i.
func (b *bucket) undoCharge(i int, tokens int64, charged *algorithm.Limit, chargedAt uint64) (given int64) {
	l := &b.set.limits[i]
	given = l.UndoCharge(&b.levels[i], b.at, tokens, charged, chargedAt)
	if b.leasedTokens != 0 {
		given -= l.Clamp(&b.levels[i], b.at.Stamp, b.leasedTokens)
	}
	return given
}

// perLimit has a number of tokens for each limit of a set.
type perLimit [maxLimits]int64

// used returns how many tokens each level counts as used.
func (b *bucket) used() (tokens perLimit) {
	for i := range b.set.limits {
		tokens[i] = b.usedOf(i)
	}
	return tokens
}

func (b *bucket) usedOf(i int) int64 {
	used := b.set.limits[i].Used(b.levels[i], b.at.Stamp)
	if b.drawsOnCredits(i) {
		used += b.credits.spent + b.credits.debt
	}
	return used
}

// chargeCapped charges limit i up to a debt of one burst, and returns how many tokens it charged. A
// concurrency limit has no tokens, so it accepts any number. So does a limit with credits.
func (b *bucket) chargeCapped(i int, tokens int64) (charged int64) {
	if l := &b.set.limits[i]; b.drawsOnCredits(i) {
		b.spend(tokens)
	} else if !l.CountsPermits() {
		tokens = min(tokens, l.MaxCharge(b.levels[i], b.at.Stamp))
		l.Charge(&b.levels[i], b.at, tokens, 0)
	}
	return tokens
}

// maxCharge returns how many tokens can be charged to every limit, including as debt. Concurrency limits
// don't count.
func (b *bucket) maxCharge() int64 {
	least := int64(api.MaxCost)
	for i := range b.set.limits {
		if l := &b.set.limits[i]; !l.CountsPermits() && !b.set.isShadow(i) && !b.drawsOnCredits(i) {
			least = min(least, l.MaxCharge(b.levels[i], b.at.Stamp))
		}
	}
	return least
}

// available returns the largest cost that a take can have now.
func (b *bucket) available() int64 {
	if b.blockedFor > 0 {
		return 0
	}
	least := int64(algorithm.MaxBurst)
	for i := range b.set.limits {
		if l := &b.set.limits[i]; !l.CountsPermits() && !b.set.isShadow(i) {
			least = min(least, l.Left(b.levels[i], b.at.Stamp))
		}
	}
	return least
}

// chargeSpent charges every limit for tokens that were already spent, at the given time of day or, if that is 0, just
// now. A fixed window is not charged for tokens of an earlier one.
func (b *bucket) chargeSpent(cost, spentAt int64) {
	for i := range b.set.limits {
		l := &b.set.limits[i]
		if spentAt == 0 || !l.Algorithm.Traits().Calendar || spentAt >= l.Calendar().Start(b.at.Wall) {
			l.ChargeSpent(&b.levels[i], b.at.Stamp, cost)
		}
	}
}
