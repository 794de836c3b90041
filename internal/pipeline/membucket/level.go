package membucket

import (
	"cmp"
	"time"

	"github.com/rlstore/rlstore/internal/wire"
	"github.com/rlstore/rlstore/internal/wire/tokenmath"
)

// level is the state of one limit of a soft or local bucket.
//
// For a token bucket, tokens counts whole tokens, and frac the fraction, in units of 1/per
// token, as in the cluster. For a window, tokens counts those left in the window that ends at
// windowEnd. If that is 0, no window has begun, and the next take begins one. Negative tokens are a
// debt, which is paid by the refill or by later windows.
//
// Between responses from the cluster, a sliding window is treated as a fixed one. Only the cluster knows when its
// tokens come back, so in an outage, [soft.keepPace] guesses.
type level struct {
	tokens      int64
	frac        uint64
	windowEnd   instant
	windowStart instant // 0 unless this level has seen the previous window end
	ranOutUntil instant // a soft bucket has denied a take because of this window, less than a period before that
	deniedUntil instant // the cluster has said that a window has no token until then, and none was spent since
	forgiven    int64   // unsynced tokens that no longer counted at the cluster's last answer
	excused     int64   // unsynced tokens that a window needn't pay; see outage.go
}

const (
	minTokens = -1 << 53               // largest debt
	forever   = time.Duration(1 << 61) // small enough to be added to an instant
)

func isWindow(l *wire.Limit) bool { return l.Algorithm.Traits().Window }

// isFixedWindow is also true for a first-use window, whose end is just as fixed once it has begun.
func isFixedWindow(l *wire.Limit) bool { return l.Algorithm.Traits().Resets }

func isSliding(l *wire.Limit) bool { return isWindow(l) && !isFixedWindow(l) }

// timePerToken returns the time between two tokens, rounded up. It is 0 for a window,
// whose tokens all return at once.
func timePerToken(l *wire.Limit) wire.Span {
	if isWindow(l) {
		return 0
	}
	return wire.Span((l.PerNS + l.Rate - 1) / l.Rate)
}

// advance moves v from one time to a later one.
func (v *level) advance(l *wire.Limit, from, to instant) {
	switch {
	case !isWindow(l):
		v.refill(l, to.sub(from))
	case v.windowEnd != 0 && to >= v.windowEnd:
		n := int64(to.sub(v.windowEnd)/l.Window()) + 1 // windows that have begun since
		if v.tokens >= 0 || n > (l.Burst-v.tokens)/l.Burst {
			v.tokens = l.Burst
		} else {
			v.tokens = min(l.Burst, v.tokens+n*l.Burst)
		}
		v.windowStart = v.windowEnd.add(time.Duration(n-1) * l.Window())
		v.windowEnd = v.windowStart.add(l.Window())
	}
	if l.Algorithm == wire.FirstUseWindow && v.tokens == l.Burst {
		v.windowEnd = 0
	}
}

// refill adds the tokens that accrue in the elapsed time.
func (v *level) refill(l *wire.Limit, elapsed time.Duration) {
	tokens, frac := tokenmath.Inflow(uint64(l.Rate), uint64(l.PerNS), uint64(max(0, elapsed)), v.frac)
	if v.tokens >= l.Burst || tokens >= uint64(l.Burst-v.tokens) {
		*v = level{tokens: l.Burst}
		return
	}
	v.tokens += int64(tokens)
	v.frac = frac
}

// less reports whether v has fewer tokens than w. Both describe the same token bucket.
func (v level) less(w level) bool {
	return v.tokens < w.tokens || v.tokens == w.tokens && v.frac < w.frac
}

// charge subtracts tokens. The result may be a debt.
func (v *level) charge(l *wire.Limit, now instant, tokens int64) {
	if tokens > 0 && v.windowEnd == 0 && isWindow(l) {
		v.windowEnd = now.add(l.Window())
	}
	if tokens > 0 {
		v.deniedUntil = 0
	}
	v.tokens = max(v.tokens-tokens, minTokens)
}

// chargeAfter charges a take that has to wait. With a window limit, the charge goes to the window in which the wait
// ends, and tokens left in earlier windows are dropped.
func (v *level) chargeAfter(l *wire.Limit, now instant, wait time.Duration, tokens int64) {
	if isWindow(l) {
		v.windowEnd = cmp.Or(v.windowEnd, now.add(l.Window()))
		if late := now.add(wait).sub(v.windowEnd); late >= 0 {
			skipped := min(int64(late/l.Window()), -minTokens/l.Burst) // whole windows
			v.tokens = min(v.tokens, -skipped*l.Burst)
		}
	}
	v.charge(l, now, tokens)
}

// refund adds tokens, up to the burst, and returns how many it added.
func (v *level) refund(l *wire.Limit, tokens int64) (given int64) {
	given = min(tokens, l.Burst-v.tokens)
	if v.tokens += given; v.tokens == l.Burst {
		v.frac = 0
	}
	return given
}

// timeUntil returns the time until there are want tokens. want is at most the burst.
func (v *level) timeUntil(l *wire.Limit, now instant, want int64) wire.Span {
	switch {
	case v.tokens >= want:
		return 0
	case !isWindow(l):
		return wire.Span(tokenmath.InflowTime(uint64(l.Rate), uint64(l.PerNS), uint64(want-v.tokens), v.frac))
	}
	n := int64(1) // windows to wait for
	if v.tokens < 0 {
		n = (want - v.tokens + l.Burst - 1) / l.Burst
	}
	return wire.SpanOf(v.windowEnd.sub(now)).Plus(wire.SpanOf(l.Window()).Times(uint64(n - 1)))
}

// values describes v as the cluster would.
func (v *level) values(l *wire.Limit, now instant) wire.LimitValues {
	return wire.LimitValues{
		Remaining:    max(0, v.tokens),
		RetryAfterUS: v.timeUntil(l, now, 1).Micros(),
		ResetAfterUS: v.timeUntil(l, now, l.Burst).Micros(),
	}
}

// convert returns the level that has spent as much of the limit to as v has of the limit from.
func (v level) convert(from, to *wire.Limit, now instant) level {
	samePeriod := from.Algorithm == to.Algorithm && from.PerNS == to.PerNS
	if samePeriod && from.Burst == to.Burst {
		return v
	}
	next := level{tokens: to.Burst}
	if samePeriod {
		next.windowStart, next.windowEnd = v.windowStart, v.windowEnd
	}
	most := 2 * to.Burst
	if isWindow(to) { // the next window starts full
		most = to.Burst
	}
	next.charge(to, now, min(from.Burst-v.tokens, most))
	return next
}

// setTo sets v to the level in the cluster's response, as of now. It is never
// fuller than the cluster's bucket, because the cluster rounds against the caller.
func (v *level) setTo(l *wire.Limit, now instant, a wire.LimitValues) {
	if !isWindow(l) {
		*v = levelFullAfter(l, wire.SpanOfMicros(a.ResetAfterUS))
		// If rounding moved the level across a whole token, trust the cluster's count. That count shows a debt as 0.
		if max(v.tokens, 0) != a.Remaining {
			*v = level{tokens: a.Remaining}
		}
		return
	}
	retry, reset := capped(wire.SpanOfMicros(a.RetryAfterUS)), capped(wire.SpanOfMicros(a.ResetAfterUS))
	v.deniedUntil = now.add(retry)
	v.excused = 0
	switch {
	case a.Remaining >= l.Burst:
		v.tokens = l.Burst // windowEnd stays as it is
	case a.Remaining > 0 || retry == 0:
		v.tokens = a.Remaining
		v.windowEnd = now.add(min(reset, l.Window()))
		if isSliding(l) { // what the process spends from now on counts for a whole window
			v.windowEnd = now.add(l.Window())
		}
	case retry >= reset: // the next window will be full
		v.tokens, v.windowEnd = 0, now.add(retry)
	default: // in debt: the next window will have at least one token
		v.tokens = 1 - l.Burst
		v.windowEnd = now.add(retry)
	}
}

// levelFullAfter returns the level of a token bucket that will be full after the given time.
func levelFullAfter(l *wire.Limit, reset wire.Span) level {
	tokens, frac := tokenmath.Inflow(uint64(l.Rate), uint64(l.PerNS), uint64(reset), 0)
	if frac > 0 {
		tokens++
		frac = uint64(l.PerNS) - frac
	}
	if tokens > uint64(l.Burst-minTokens) {
		return level{tokens: minTokens}
	}
	return level{tokens: l.Burst - int64(tokens), frac: frac}
}

func fromMillis(ms int64) time.Duration { return time.Duration(ms) * time.Millisecond }

// capped returns s, but at most forever. Use it to plan, and never for what a caller is told.
func capped(s wire.Span) time.Duration { return min(s.Duration(), forever) }

// countdown is a time that may be too far ahead for an instant.
type countdown struct {
	start  instant
	length wire.Span
}

func (c countdown) left(now instant) wire.Span { return c.length.After(now.sub(c.start)) }
