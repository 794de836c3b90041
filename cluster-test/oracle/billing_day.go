package oracle

import (
	"math"
	"slices"
	"time"

	"github.com/rlstore/rlstore/internal/wire"
)

// This file models a move of the day on which a monthly window starts, from format 5 on. The rules are in docs/overrides.md:
//
//   - If a permanent plan moves the day to today, a new period begins with its whole allowance. From format 12
//     on, that also goes for the three days before today.
//   - After any other move, earlier tokens count until their own window would have ended, and no longer. From format
//     13 on, they also stop counting when the next window begins.
//   - A debt stays one.

const fullMonthsFormat = 13

// setMonthRules gives a monthly limit the rules of a format.
func (l *Limit) setMonthRules(format byte) {
	l.movable, l.renews = format >= 5, format >= fullMonthsFormat
}

// withMonthsOf returns a copy of s whose monthly limits have the rules of a format. The catalog's sets have only numbers.
func (s *LimitSet) withMonthsOf(format byte) *LimitSet {
	c := *s
	c.Limits = slices.Clone(s.Limits)
	for i, l := range c.Limits {
		if l.Algorithm == wire.FixedWindow && l.Per == 0 {
			c.Limits[i].setMonthRules(format)
		}
	}
	return &c
}

// cutWindow is a window that a move has cut short. Its times are times of day.
type cutWindow struct {
	begun, cut int64
	end        int64 // that it would have had
	tokens     int64 // that still count; they are part of what the level has used
}

// movesTo reports whether an edit moves the current window: by another billing day, or by any means while v has such windows.
func (l *Limit) movesTo(to *Limit, v *level, at instant) bool {
	if !l.movable || !to.movable || l.hasDayOf(to) && v.cuts == nil {
		return false
	}
	end, _ := l.windowAfter(at.wall, 1)
	newEnd, _ := to.windowAfter(at.wall, 1)
	return !l.sameWindow(to, at) || end != newEnd
}

func (l *Limit) hasDayOf(other *Limit) bool { return max(1, l.startsOn) == max(1, other.startsOn) }

// beginsPeriod reports whether such an edit forgets all earlier tokens.
func (l *Limit) beginsPeriod(to *Limit, v *level, at instant, format byte) bool {
	end, _ := to.windowAfter(at.wall, 1)
	returns := !l.ofPlan && slices.ContainsFunc(v.cuts, func(w cutWindow) bool { return w.end == end && w.tokens > 0 })
	daysLate := 0
	if format >= repeatsFormat {
		daysLate = 3
	}
	return to.ofPlan && to.daysSinceStart(at) <= daysLate && !l.hasDayOf(to) && !l.sameWindow(to, at) && !returns
}

// endLease takes a lease's unspent tokens off the window that it was made in. A new period also gets back the spent ones.
func (b *bucket) endLease(h *hold, spent int64) {
	made := b.at.to(h.made).wall
	for i, v := range b.levels {
		if w := v.cutWindowOf(made, b.at); w != nil {
			w.tokens -= min(w.tokens, h.cost-spent)
		} else if made < v.movedAt() && v.cuts[len(v.cuts)-1].end == 0 {
			b.set.Limits[i].unuse(v, min(spent, v.spent[0]+v.excess))
		}
	}
}

// daysSinceStart returns how many midnights have passed since the current window began.
func (l *Limit) daysSinceStart(at instant) (count int) {
	days := Limit{Per: int64(24 * time.Hour), zone: l.zone}
	if l.windowOf(at.wall) < days.windowOf(0) { // a day before 1970 is never recent
		return math.MaxInt
	}
	for day := days.windowOf(at.wall); day > max(0, l.windowOf(at.wall)); day = days.windowOf(day - 1) {
		count++
	}
	return count
}

// move is [Limit.carry] for such an edit.
func (l *Limit) move(v *level, at instant, to *Limit, format byte) *level {
	debt := max(0, -l.whole(v))
	w := cutWindow{begun: max(l.windowOf(at.wall), v.movedAt()), cut: max(1, at.wall)}
	w.end, _ = l.windowAfter(at.wall, 1)
	w.tokens = max(0, min(v.spent[0]+v.excess, maxNumber)-debt-v.earlierTokens())

	moved := to.fresh(at)
	if moved.cuts = append(slices.Clone(v.cuts), w); l.beginsPeriod(to, v, at, format) {
		moved.cuts = []cutWindow{{cut: w.cut}}
	}
	to.use(moved, moved.earlierTokens())
	moved.spent[0] = min(moved.spent[0]+debt, 2*to.Rate, maxNumber)
	return moved
}

// movedAt returns the time of day of the last move that matters, or 0.
func (v *level) movedAt() int64 {
	if len(v.cuts) == 0 {
		return 0
	}
	return v.cuts[len(v.cuts)-1].cut
}

func (v *level) earlierTokens() (sum int64) {
	for _, w := range v.cuts {
		sum += w.tokens
	}
	return sum
}

// cutWindowOf returns the window that has a time of day, unless its tokens no longer count. Then it returns nil.
func (v *level) cutWindowOf(wall int64, at instant) *cutWindow {
	for i, w := range slices.Backward(v.cuts) {
		if w.begun <= wall && wall < w.cut && at.wall < w.end {
			return &v.cuts[i]
		}
	}
	return nil
}

// turnMoved is [Limit.turn] for a level with such windows. Before format 13, their tokens count in each window that
// begins before their end.
func (l *Limit) turnMoved(v *level, from uint64, at instant, leased int64) {
	last, start := v.start, l.windowOf(at.wall)
	l.endCuts(v, start)
	l.turn(v, from, at, leased)
	switch {
	case v.start == last:
	case l.renews:
		v.cuts = nil
	default:
		l.use(v, v.earlierTokens())
	}
	if l.endCuts(v, at.wall); v.earlierTokens() == 0 && v.movedAt() <= start {
		v.cuts = nil
	}
}

func (l *Limit) endCuts(v *level, wall int64) {
	for i, w := range v.cuts {
		if w.end <= wall {
			l.unuse(v, min(w.tokens, v.spent[0]+v.excess))
			v.cuts[i].tokens = 0
		}
	}
}

// untilMoved is [Limit.untilIn] for a level with earlier tokens. It looks at each time at which a window begins or ends.
func (l *Limit) untilMoved(v *level, at instant, cost, leased int64) uint64 {
	if l.whole(v) >= cost {
		return 0
	}
	next, _ := l.windowAfter(at.wall, 1)
	for _, w := range v.cuts {
		if w.tokens > 0 {
			next = min(next, w.end)
		}
	}
	if next > maxWall {
		return math.MaxUint64
	}
	step, c := uint64(next-at.wall), v.clone()
	later := at.to(at.now + step)
	l.advance(c, at.now, later, leased)
	l.clamp(c, later, leased)
	if rest := l.untilIn(c, later, cost, leased); rest != math.MaxUint64 {
		return step + rest
	}
	return math.MaxUint64
}

// undoEarlier returns tokens that were charged at a time of day before the last move, as far as they still count.
func (l *Limit) undoEarlier(v *level, at instant, tokens, charged int64) (given int64) {
	if w := v.cutWindowOf(charged, at); w != nil {
		given = min(tokens, w.tokens, v.spent[0]+v.excess)
		l.unuse(v, given)
		w.tokens -= given
	}
	return given
}

// chargeEarlier charges tokens that were spent from memory before the current window began, or before the last move.
func (l *Limit) chargeEarlier(v *level, at instant, tokens, spent int64) {
	if w := v.cutWindowOf(spent, at); w != nil {
		tokens = min(tokens, max(0, l.whole(v)))
		l.use(v, tokens)
		w.tokens += tokens
	}
}

// fitCuts follows a refund that was larger than the current window's own tokens. The rest comes off the latest ones.
func (v *level) fitCuts() {
	for i, w := range slices.Backward(v.cuts) {
		v.cuts[i].tokens -= min(w.tokens, max(0, v.earlierTokens()-v.spent[0]-v.excess))
	}
}
