package algorithm

import (
	"errors"
	"math"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/calendar"
	"github.com/rlstore/rlstore/internal/wire"
	"github.com/rlstore/rlstore/internal/wire/formats"
)

// Bounds of a limit.
const (
	maxRate  = api.MaxCost
	MaxBurst = api.MaxCost // the sum of a few hundred bursts still fits in 64 bits
	minPer   = 1_000_000   // a millisecond
	maxPer   = 366 * calendar.Day
)

// Limit holds the parameters of one limit. The methods in this file dispatch on its algorithm, and each
// algorithm has its own file.
type Limit struct {
	Rate, Per uint64
	Burst     int64          // the most that may pass at once
	Algorithm wire.Algorithm // or [WeightedWindow]
	Legacy    bool           // it decides as in formats 1 and 2, where a level has no Excess
	Zone      *calendar.Zone // only for a fixed window
	LateDays  int64          // see [calendar.Calendar]
	IsOfPlan  bool           // see [wire.LimitSet.HasPlansDay]

	isMovable  bool            // see moves.go
	startsFull bool            // since format 13; see [Limit.advanceMoved]
	isLong     bool            // a sliding window, since format 6; see long_window.go
	exactWaits bool            // since format 4; see [Limit.makeRoom]
	known      calendar.Window // see [Limit.Prepare]
}

// New returns a limit as it works in a format. zone is the time zone of its policy.
func New(from wire.Limit, zone *calendar.Zone, format uint8) Limit {
	l := Limit{
		Rate: uint64(from.Rate), Per: uint64(from.PerNS), Burst: from.Burst, Algorithm: from.Algorithm,
		Legacy: !formats.ExactLevels.In(format), exactWaits: formats.ExactWaits.In(format),
	}
	switch {
	case l.Algorithm == wire.FixedWindow && l.Legacy:
		l.Zone = zone
	case l.Algorithm == wire.FixedWindow:
		if l.Per == 0 {
			l.LateDays = max(0, int64(from.StartsOn)-1)
			l.isMovable = formats.BillingDays.In(format)
			l.startsFull = formats.FullMonths.In(format)
		}
		l.Zone = zone.ForWindows(l.Calendar())
	case l.Algorithm == wire.SlidingWindow && l.Legacy:
		l.Algorithm = WeightedWindow
	case l.Algorithm == wire.SlidingWindow:
		l.isLong = formats.LongWindows.In(format)
	}
	return l
}

// CountsPermits reports whether l is a concurrency limit, which has no tokens.
func (l *Limit) CountsPermits() bool { return l.Algorithm.CountsPermits() }

func (l *Limit) resets() bool { return l.Algorithm.Traits().Resets }

// Never is the wait for something that won't happen within 584 years.
const Never = math.MaxUint64

// Fresh returns the level of a new bucket.
func (l *Limit) Fresh(at Moment) Level {
	switch l.Algorithm {
	case wire.FixedWindow:
		return l.freshFixed(at)
	case wire.FirstUseWindow:
		return Level{Tokens: l.Burst, WindowStart: at.Wall}
	case wire.SlidingWindow, WeightedWindow:
		return Level{}
	}
	return Level{Tokens: l.Burst}
}

// Errors returned by [Limit.Check].
var (
	ErrTokensOutOfRange = errors.New("more tokens than the burst, or too large a debt")
	ErrFieldOutOfRange  = errors.New("a field other than the tokens is out of range")
)

// Check returns the invariant that v violates, or nil. now is the cluster time of v.
func (l *Limit) Check(v *Level, now uint64) error {
	if v.Excess < 0 || v.Excess > 0 && (l.Legacy || v.Tokens > 0) {
		return ErrFieldOutOfRange
	}
	switch l.Algorithm {
	case wire.TokenBucket:
		return l.checkTokenBucket(v)
	case wire.FixedWindow:
		return l.checkFixed(v)
	case wire.FirstUseWindow:
		return l.checkFirstUse(v)
	case wire.SlidingWindow:
		return l.checkSliding(v, now)
	case WeightedWindow:
		return l.checkWeighted(v)
	}
	if v.Tokens != l.Burst || v.NextPermit != 0 {
		return ErrTokensOutOfRange
	}
	return nil
}

// Advance moves a level forward to the given moment. from is the cluster time of its last update. A new window
// subtracts leasedTokens, but a token bucket's refill doesn't, so call [Limit.Clamp] afterwards if there are leases.
func (l *Limit) Advance(v *Level, from uint64, at Moment, leasedTokens int64) {
	switch l.Algorithm {
	case wire.TokenBucket:
		l.refill(v, at.Timestamp-from)
	case wire.FixedWindow:
		if v.HasMoves() {
			l.advanceMoved(v, from, at, leasedTokens)
		} else {
			l.advanceFixed(v, from, at, leasedTokens)
		}
	case wire.FirstUseWindow:
		l.advanceFirstUse(v, at.Timestamp-from, at, leasedTokens)
	case wire.SlidingWindow:
		l.advanceSliding(v, from, at.Timestamp, leasedTokens)
	case WeightedWindow:
		l.advanceWeighted(v, from, at.Timestamp, leasedTokens)
	}
	v.Waiting = v.Waiting && v.Tokens < 0
}

// IsFresh reports whether a level has fully recovered by the given moment. from is the cluster time of its last update.
func (l *Limit) IsFresh(v Level, from uint64, at Moment) bool {
	if l.Algorithm == wire.FixedWindow {
		return l.isFreshFixed(&v, at.Timestamp-from)
	}
	l.Advance(&v, from, at, 0)
	return l.Used(&v, at.Timestamp) == 0
}

// Left returns how many whole tokens are left. A negative result is a debt.
func (l *Limit) Left(v *Level, now uint64) int64 {
	switch l.Algorithm {
	case wire.SlidingWindow:
		return l.leftSliding(v, now)
	case WeightedWindow:
		return l.leftWeighted(v, now)
	}
	return v.Tokens
}

// Wait returns the nanoseconds until a take of cost passes, if nobody else takes tokens and leasedTokens stay
// leased. cost is at most the burst. The take passes at any later time, too, so a bucket's wait is the longest
// wait among its limits.
func (l *Limit) Wait(v *Level, at Moment, cost, leasedTokens int64) uint64 {
	if cost == 0 {
		return 0
	}
	switch l.Algorithm {
	case wire.TokenBucket:
		if leasedTokens > 0 && cost > l.Burst-leasedTokens {
			return Never
		}
		return l.untilTokens(v, cost)
	case wire.FixedWindow:
		if v.HasMoves() {
			return l.waitMoved(*v, at, cost, leasedTokens)
		}
		return l.waitFixed(v, at.Wall, cost, leasedTokens)
	case wire.FirstUseWindow:
		return l.waitFirstUse(v, cost, leasedTokens)
	case wire.SlidingWindow:
		return l.waitSliding(v, at.Timestamp, cost, leasedTokens)
	case WeightedWindow:
		return l.waitWeighted(v, at.Timestamp, cost, leasedTokens)
	}
	if v.Tokens >= 1 { // a permit is available
		return 0
	}
	return v.NextPermit - at.Timestamp
}

// UntilFresh returns the nanoseconds until the level is fresh, if nobody takes tokens. It is 0 for
// a concurrency limit.
func (l *Limit) UntilFresh(v *Level, at Moment) uint64 {
	switch l.Algorithm {
	case wire.TokenBucket:
		return l.untilTokens(v, l.Burst)
	case wire.FixedWindow:
		if v.HasMoves() {
			return l.waitMoved(*v, at, l.Burst, 0)
		}
		return l.waitFixed(v, at.Wall, l.Burst, 0)
	case wire.FirstUseWindow:
		return l.waitFirstUse(v, l.Burst, 0)
	case wire.SlidingWindow:
		return l.untilFreshSliding(v, at.Timestamp)
	case WeightedWindow:
		return l.untilFreshWeighted(v, at.Timestamp)
	}
	return 0
}

// Charge takes cost tokens for a caller that acts after wait, which is at least the limit's
// own wait. It returns false if the limit can't lend that much, in which case v is invalid.
func (l *Limit) Charge(v *Level, at Moment, cost int64, wait uint64) bool {
	switch l.Algorithm {
	case wire.FixedWindow:
		return l.chargeFixed(v, at.Wall, cost, wait)
	case wire.FirstUseWindow:
		return wait <= calendar.MaxTime && l.chargeAhead(v, cost, l.windowsAhead(v, wait))
	case wire.SlidingWindow:
		return l.chargeSliding(v, at.Timestamp, cost, wait)
	case WeightedWindow:
		return l.chargeWeighted(v, at.Timestamp, cost, wait)
	case wire.Concurrency:
		return true // counted by its permits
	}
	v.Tokens -= cost
	v.Waiting = v.Waiting || wait > 0 && !l.Legacy
	return v.Tokens >= l.Burst-MaxBurst
}

// Overdraw charges a denied take, up to a debt of one burst. A fixed window stops at zero, so that the next one
// starts full. queuedFor is as for [Limit.MaxChargeAfter].
func (l *Limit) Overdraw(v *Level, at Moment, cost int64, queuedFor uint64) {
	most := l.MaxChargeAfter(v, at, queuedFor)
	if l.resets() {
		most = max(0, v.Tokens)
	}
	l.Charge(v, at, min(cost, most), 0)
}

// ChargeSpent charges tokens that were already spent. A token bucket's debt may grow as large as a level can store.
func (l *Limit) ChargeSpent(v *Level, now uint64, cost int64) {
	switch {
	case l.Algorithm == wire.SlidingWindow:
		l.record(v, now, 0, cost)
	case l.Algorithm == WeightedWindow:
		v.Current = min(v.Current+uint64(cost), MaxBurst)
	case l.resets() && !l.Legacy:
		l.debit(v, cost)
	case !l.CountsPermits():
		v.Tokens = max(v.Tokens-cost, l.Burst-MaxBurst)
	}
}

// Refund gives tokens back, stopping at a fresh level, and returns how many it gave back.
func (l *Limit) Refund(v *Level, tokens int64) int64 {
	switch l.Algorithm {
	case wire.SlidingWindow:
		return refundSliding(v, tokens)
	case WeightedWindow:
		return l.refundWeighted(v, tokens)
	case wire.Concurrency:
		return 0
	}
	tokens = l.refundTokens(v, tokens)
	if v.HasMoves() {
		l.trimMoves(v)
	}
	return tokens
}

// UndoCharge undoes part of a charge that was made under oldLimit at cluster time chargedAt. It returns how
// many tokens it gave back.
//
// A token bucket accepts as many tokens as it has room for. A window accepts only tokens that it still
// counts. After an edit of the algorithm or the window, both limits must still count them: otherwise, the edit may not
// have carried them over.
func (l *Limit) UndoCharge(v *Level, at Moment, tokens int64, oldLimit *Limit, chargedAt uint64) int64 {
	if wall := at.ShiftTo(chargedAt).Wall; v.IsBeforeMove(wall) {
		return l.undoBeforeMove(v, at, tokens, wall)
	}
	per := l.Per
	if l.continues(oldLimit, at) {
		per = min(per, oldLimit.Per)
	} else if l.Legacy || !oldLimit.counts(chargedAt, at) {
		return 0
	}
	switch l.Algorithm {
	case wire.FixedWindow:
		if l.Calendar().Start(at.ShiftTo(chargedAt).Wall) != l.lastWindow(v, at.Wall) {
			return 0
		}
	case wire.FirstUseWindow:
		if isBeforeFirstUse(v, at, chargedAt) {
			return 0
		}
	case wire.SlidingWindow:
		return l.undoChargeSliding(v, at.Timestamp, tokens, chargedAt, per)
	case WeightedWindow:
		return l.undoChargeWeighted(v, at.Timestamp, tokens, chargedAt)
	}
	return l.Refund(v, tokens)
}

// HasOutlived reports whether a sliding or first-use window no longer counts a charge at cluster time chargedAt.
func (l *Limit) HasOutlived(v *Level, at Moment, chargedAt uint64) bool {
	if l.Algorithm == wire.FirstUseWindow {
		return isBeforeFirstUse(v, at, chargedAt)
	}
	return l.Algorithm == wire.SlidingWindow && !l.counts(chargedAt, at)
}

// counts reports whether a charge at cluster time chargedAt can still be undone at a later moment.
func (l *Limit) counts(chargedAt uint64, at Moment) bool {
	switch l.Algorithm {
	case wire.FixedWindow:
		return l.Calendar().Start(at.ShiftTo(chargedAt).Wall) == l.Calendar().Start(at.Wall)
	case wire.SlidingWindow, wire.FirstUseWindow:
		return at.Timestamp-chargedAt < l.Per
	}
	return !l.CountsPermits()
}

// MaxCharge returns how many tokens can be charged before the debt reaches one burst or the largest debt that a
// level can store, whichever is smaller.
func (l *Limit) MaxCharge(v *Level, now uint64) int64 {
	return max(0, l.Left(v, now)-max(-l.Burst, l.Burst-MaxBurst))
}

// MaxChargeAfter is like [Limit.MaxCharge] for a level whose last turn comes in queuedFor nanoseconds. Only what it will
// still owe then counts as debt.
func (l *Limit) MaxChargeAfter(v *Level, at Moment, queuedFor uint64) int64 {
	most := l.MaxCharge(v, at.Timestamp)
	if queuedFor == 0 {
		return most
	}
	later, end := *v, at.ShiftTo(at.Timestamp+queuedFor)
	l.Advance(&later, at.Timestamp, end, 0)
	storable := l.Left(v, at.Timestamp) - (l.Burst - MaxBurst)
	return max(most, min(storable, l.MaxCharge(&later, end.Timestamp)))
}

// InBounds reports whether the arithmetic of this package can handle l.
func InBounds(l wire.Limit) bool {
	if (l.Credits || l.Overage) && l.Rate == 0 && l.Burst == 0 {
		l.Rate, l.Burst = 1, 1
	}
	burstOK := 1 <= l.Burst && l.Burst <= MaxBurst
	traits := l.Algorithm.Traits()
	if traits.Permits && l.Rate == 0 && l.PerNS == 0 {
		return burstOK
	}
	monthly := traits.Calendar && l.PerNS == 0
	perOK := monthly || minPer <= l.PerNS && l.PerNS <= maxPer
	rateOK := 1 <= l.Rate && l.Rate <= maxRate && (traits.Refills || l.Rate == l.Burst)
	return burstOK && perOK && rateOK && (traits.Calendar || !l.Credits)
}

// Moment pairs a cluster time with the time of day, both in nanoseconds. Only fixed windows use
// the time of day, which is cluster time plus an offset. The leader corrects the offset, in either
// direction, when a majority of the members' clocks disagree with the time of day.
type Moment struct {
	Timestamp uint64
	Wall      int64 // from 0 to calendar.MaxTime
}

// ShiftTo returns the moment at another cluster time, assuming no clock correction in between.
func (m Moment) ShiftTo(timestamp uint64) Moment {
	return Moment{timestamp, ClampWall(m.Wall + int64(timestamp-m.Timestamp))}
}

// ClampWall limits a time of day to the range of the calendar.
func ClampWall(wall int64) int64 { return min(max(wall, 0), calendar.MaxTime) }
