package bucket

import (
	"github.com/rlstore/rlstore/fsm/algorithm"
	"github.com/rlstore/rlstore/fsm/internal/table"
)

// Millisecond is the unit of waits and lifetimes in operations, in nanoseconds.
const Millisecond = 1_000_000

// Bucket is the state of one key under one policy, at one moment.
type Bucket struct {
	Key   string      // may alias the entry
	Place table.Place // of its record; storing or deleting any bucket makes it invalid

	Edition
	At algorithm.Moment // the time of the levels; a record stores only At.Timestamp

	// These say how it differs from its record.
	Edit         EditKind // of its limits, or those of its pool
	MetersEdited bool     // the edit may concern how usage is recorded
	Revived      bool     // it has no record, but a debt or a parked level that has come back
	DebtFell     bool     // a billed limit has got tokens back while it was below 0

	// Ended is the bucket in the last moment of limits that have ended since, converted to those that follow. It is usually nil.
	Ended *Bucket

	Credits Credits

	// QueuedFor is the nanoseconds until its last turn. Only an overdraw and a commit need it, so only they set it.
	QueuedFor uint64

	// The live permits, sorted by expiry, if the set has a concurrency limit. Aliases the index of holds.
	permits []*Hold

	// The live leases, sorted by expiry. Usually there are none. See lease.go.
	//
	// Invariant between operations: clamp would change nothing.
	leases       []*Hold
	leasedTokens int64 // their sum

	Levels [MaxLimits]algorithm.Level // only the first len(Set.Limits) are used
}

// PerLimit has a number of tokens for each limit of a set.
type PerLimit [MaxLimits]int64

// Change says what an operation has done to the levels of a bucket.
type Change struct {
	Price  Price     // what it has charged, unless Levels is set
	Levels *PerLimit // what each level was charged, less what it got back

	// Only for the end of a hold.
	Hold   *Hold
	Unused *PerLimit // what the hold was charged but didn't use; a level may have got less back
}

// Begin sets b's limits and time, and detaches its leases. The caller must set the levels.
func (b *Bucket) Begin(e Edition, timestamp uint64) {
	b.Edition, b.At.Timestamp = e, timestamp
	b.leases, b.leasedTokens, b.QueuedFor = nil, 0, 0
}

// queuedFor returns QueuedFor if the turns account for the level of limit i.
func (b *Bucket) queuedFor(i int) uint64 {
	if b.Set.FollowsTurns(i) {
		return b.QueuedFor
	}
	return 0
}

// CopyFrom makes b a copy of another bucket. It is much faster than an assignment, because it skips the unused levels.
func (b *Bucket) CopyFrom(other *Bucket) {
	b.Key, b.Place, b.Edition, b.At = other.Key, other.Place, other.Edition, other.At
	b.Edit, b.MetersEdited, b.Revived, b.DebtFell = other.Edit, other.MetersEdited, other.Revived, other.DebtFell
	b.Ended, b.Credits, b.permits = other.Ended, other.Credits, other.permits
	b.leases, b.leasedTokens, b.QueuedFor = other.leases, other.leasedTokens, other.QueuedFor
	copy(b.Levels[:], other.Levels[:len(other.Set.Limits)])
}

// Init gives b the levels of a new, full bucket.
func (b *Bucket) Init(e Edition, at algorithm.Moment) {
	b.Begin(e, at.Timestamp)
	b.At = at
	for i := range e.Set.Limits {
		b.Levels[i] = e.Set.Limits[i].Fresh(at)
	}
}

// Advance moves b forward to the given moment, which must not be before b.At. It stops at each lease's expiry.
func (b *Bucket) Advance(to algorithm.Moment) {
	for b.leasedTokens != 0 && b.leases[0].Expires <= to.Timestamp {
		b.Refill(to.ShiftTo(b.leases[0].Expires))
		b.dropExpiredLeases()
	}
	b.Refill(to)
}

// Refill is like Advance, but all leases last all the way.
func (b *Bucket) Refill(to algorithm.Moment) {
	for i := range b.Set.Limits {
		b.Set.Limits[i].Advance(&b.Levels[i], b.At.Timestamp, to, b.leasedTokens)
	}
	b.At = to
	b.Clamp()
}

// IsFresh reports whether b is equivalent to a new bucket at the given moment, ignoring its holds.
func (b *Bucket) IsFresh(at algorithm.Moment) bool {
	for i := range b.Set.Limits {
		if !b.Set.Limits[i].IsFresh(b.Levels[i], b.At.Timestamp, at) {
			return false
		}
	}
	return true
}

// Left returns the tokens of limit i, including its credits and its headroom. A negative result is a debt.
func (b *Bucket) Left(i int) int64 {
	return b.withCredits(i, b.Set.Limits[i].Left(&b.Levels[i], b.At.Timestamp))
}

// withCredits adds the credits of limit i to what its level has left, and subtracts the debt.
func (b *Bucket) withCredits(i int, left int64) int64 {
	if b.DrawsOnCredits(i) {
		return max(0, left) + b.Credits.Balance - b.Credits.Debt
	}
	return left
}

// Total returns the size of limit i, plus the credits that the key has or has spent in this window.
func (b *Bucket) Total(i int) int64 {
	if b.DrawsOnCredits(i) {
		return b.Set.Limits[i].Burst + b.Credits.Balance + b.Credits.Spent
	}
	return b.Set.Limits[i].Burst
}

// UsedOf returns how many tokens limit i counts as used.
func (b *Bucket) UsedOf(i int) int64 {
	used := b.Set.Limits[i].Used(&b.Levels[i], b.At.Timestamp)
	if b.DrawsOnCredits(i) {
		used += b.Credits.Spent + b.Credits.Debt
	}
	return used
}

// Measure calls change, and sets by to how much more each limit counts as used afterwards.
func (b *Bucket) Measure(by *PerLimit, change func()) {
	*by = PerLimit{}
	for i := range b.Set.Limits {
		by[i] = -b.UsedOf(i)
	}
	change()
	for i := range b.Set.Limits {
		by[i] += b.UsedOf(i)
	}
}

// MeasureForAccounting is like Measure, but leaves by alone unless b has tallies or billed limits, because nothing else needs it.
func (b *Bucket) MeasureForAccounting(by *PerLimit, change func()) {
	if b.Set.HasTallies() || b.Set.Billed != 0 {
		b.Measure(by, change)
	} else {
		change()
	}
}

// Refund gives tokens to limit i until it is full, and returns how many it took.
func (b *Bucket) Refund(i int, tokens int64) (given int64) {
	b.noteDebt(i)
	return b.Set.Limits[i].Refund(&b.Levels[i], tokens) - b.clampLimit(i)
}

// UndoCharge calls [algorithm.Limit.UndoCharge] for limit i.
func (b *Bucket) UndoCharge(i int, tokens int64, charged *algorithm.Limit, chargedAt uint64) (given int64) {
	b.noteDebt(i)
	return b.Set.Limits[i].UndoCharge(&b.Levels[i], b.At, tokens, charged, chargedAt) - b.clampLimit(i)
}

// UndoChargeAt is like UndoCharge for a charge under today's limit, at a time of day. That survives a restore, unlike cluster
// time. It may be in the future, for a take that waits.
func (b *Bucket) UndoChargeAt(i int, tokens, wall int64) (given int64) {
	if l := &b.Set.Limits[i]; l.IsLong() && wall > b.At.Wall {
		const rounding = 999 // a wait is stated in microseconds
		return l.ReturnTurn(&b.Levels[i], tokens, b.At.Timestamp+uint64(wall-b.At.Wall)-rounding) - b.clampLimit(i)
	}
	return b.UndoCharge(i, tokens, &b.Set.Limits[i], b.At.Timestamp-uint64(max(0, b.At.Wall-wall)))
}

// chargeSpent charges every limit for tokens that were already spent, at the given time of day or, if that is 0, just
// now. A fixed window is not charged for tokens of an earlier one. Named costs can only lower the charge, and not that
// of a billed limit.
func (b *Bucket) chargeSpent(p Price, spentAt int64) {
	for i := range b.Set.Limits {
		l, cost := &b.Set.Limits[i], p.Cost
		if !b.Set.Billed.Has(i) {
			cost = min(cost, p.ForLimit(b.Set, i))
		}
		switch {
		case cost == 0:
		case spentAt != 0 && !b.IsOfCurrentWindow(i, spentAt):
			l.ChargeBeforeMove(&b.Levels[i], b.At, cost, spentAt)
		case b.Set.Billed.Has(i) && l.Algorithm.Traits().Calendar:
			b.ChargeAllowance(i, cost)
		default:
			l.ChargeSpent(&b.Levels[i], b.At.Timestamp, cost)
		}
	}
}
