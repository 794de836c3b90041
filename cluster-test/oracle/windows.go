package oracle

import (
	"math"
	"math/big"
	"slices"
	"time"

	"github.com/rlstore/rlstore/internal/wire"
)

// This file models windows. The rules are in the package comment of fsm/algorithm.

// maxWall is the latest time of day, in the year 2116. Later windows never start.
const maxWall = 1 << 62

// If a fixed window owes tokens, the following windows pay for them.
//
// The model lets a window begin again if the clock goes back to its start, as formats 1 and 2 do. So random logs must
// avoid such zones. The tests of package calendar cover them.

// sameWindow reports whether two limits are in the same window.
func (l *Limit) sameWindow(o *Limit, at instant) bool {
	return l.Per == o.Per && (l.sameCalendar(o) || !l.old && l.windowOf(at.wall) == o.windowOf(at.wall))
}

func (l *Limit) sameCalendar(o *Limit) bool {
	return max(1, l.startsOn) == max(1, o.startsOn) && slices.Equal(l.zone, o.zone)
}

// segment returns the number of the time zone's offset at t, the offset in nanoseconds, and when it ends.
func (l *Limit) segment(t int64) (i int, offset, end int64) {
	end = math.MaxInt64
	for k, z := range l.zone {
		if at := z.At() * 1e9; k > 0 && at > t {
			end = at
			break
		}
		i, offset = k, z.Offset()*1e9
	}
	return i, offset, end
}

// firstMonday is 1970-01-05 00:00. Windows other than months are counted from it.
var firstMonday = time.Date(1970, time.January, 5, 0, 0, 0, 0, time.UTC).UnixNano()

// label returns the number of a window by local time, and labelStart its start.
func (l *Limit) label(local int64) int64 {
	if l.Per == 0 {
		t := time.Unix(0, local).UTC()
		month := int64(t.Year()-1970)*12 + int64(t.Month()) - 1
		if local < l.labelStart(month) {
			month--
		}
		return month
	}
	local -= firstMonday
	n := local / l.Per
	if local%l.Per < 0 {
		n--
	}
	return n
}

func (l *Limit) labelStart(label int64) int64 {
	if l.Per == 0 {
		first := time.Date(1970, time.January+time.Month(label), 1, 0, 0, 0, 0, time.UTC)
		return first.AddDate(0, 0, min(max(1, l.startsOn), first.AddDate(0, 1, -1).Day())-1).UnixNano()
	}
	return firstMonday + label*l.Per
}

// windowOf returns the start of the window at t. A clock change ends a window only if local time jumps out of
// it. A repeated hour counts as two windows.
func (l *Limit) windowOf(t int64) int64 {
	for {
		i, offset, _ := l.segment(t)
		label := l.label(t + offset)
		start := l.labelStart(label) - offset
		if i == 0 {
			return start
		}
		shift := l.zone[i].At() * 1e9
		if start >= shift {
			return start
		}
		_, before, _ := l.segment(shift - 1)
		if l.label(shift-1+before) != label {
			return shift
		}
		t = shift - 1
	}
}

// windowAfter returns the start of the n-th window after t, if there is one.
func (l *Limit) windowAfter(t, n int64) (start int64, ok bool) {
	for n > 0 {
		_, offset, end := l.segment(t)
		label := l.label(t + offset)
		if end == math.MaxInt64 || n <= l.label(end-1+offset)-label {
			return l.labelStart(min(label+n, l.label(maxWall)+1)) - offset, label+n <= l.label(maxWall)+1
		}
		n -= l.label(end-1+offset) - label
		t = end
		if l.windowOf(end) == end {
			n--
		}
	}
	return t, true
}

// windowsUntil counts the windows that start after a, up to b.
func (l *Limit) windowsUntil(a, b int64) (n int64) {
	for a < b {
		_, offset, end := l.segment(a)
		if b < end {
			return n + l.label(b+offset) - l.label(a+offset)
		}
		n += l.label(end-1+offset) - l.label(a+offset)
		a = end
		if l.windowOf(end) == end {
			n++
		}
	}
	return n
}

// last returns the last window that doesn't add tokens any more. After the clock was set back, that may be the
// next window, but not a later one.
func (l *Limit) last(v *level, wall int64) int64 {
	if next, _ := l.windowAfter(wall, 1); v.start <= next {
		return v.start
	}
	return l.windowOf(wall)
}

// turn starts the windows since from.
func (l *Limit) turn(v *level, from uint64, at instant, leased int64) {
	last, start := l.last(v, at.to(from).wall), l.windowOf(at.wall)
	if start <= last {
		return
	}
	l.begin(v, l.windowsUntil(last, start), leased)
	v.start = start
}

// begin starts n windows.
func (l *Limit) begin(v *level, n, leased int64) {
	if leased > 0 {
		l.turnLeased(v, n, leased)
	} else if l.Rate == 0 || n > v.spent[0]/l.Rate {
		v.spent[0] = 0
	} else {
		v.spent[0] = max(0, v.spent[0]-n*l.Rate)
	}
	v.excess = 0
}

func (l *Limit) untilWindow(v *level, wall, cost int64) uint64 {
	missing := v.spent[0] + cost - l.Rate
	if missing <= 0 {
		return 0
	}
	start, ok := l.windowAfter(l.last(v, wall), (missing+l.Rate-1)/l.Rate)
	if !ok {
		return math.MaxUint64
	}
	return uint64(start - wall)
}

// spendWindow charges the fixed window in which the wait ends. Tokens left in earlier windows are lost.
func (l *Limit) spendWindow(v *level, wall, cost int64, wait uint64) bool {
	if wait > uint64(maxWall-wall) {
		return false
	}
	n := max(0, l.windowsUntil(l.last(v, wall), wall+int64(wait)))
	if wait == 0 {
		n = 0
	}
	return l.spendAhead(v, cost, n)
}

// spendAhead charges the n-th window from now.
func (l *Limit) spendAhead(v *level, cost, n int64) bool {
	if n-1 > maxNumber/l.Rate { // it would owe too much
		return false
	}
	v.spent[0] = max(v.spent[0], n*l.Rate) + cost
	v.waits = v.waits || n > 0 && !l.old
	return true
}

// In formats 1 and 2, a sliding window allows a take if and only if, e nanoseconds after it began,
//
//	previous*(per-e) + (current+cost)*per <= rate*per

func (l *Limit) number(now uint64) int64 { return int64(now / uint64(l.Per)) }

func (l *Limit) slide(v *level, now uint64, leased int64) {
	for n := l.number(now); v.start < n; v.start++ {
		if v.spent == [3]int64{0, leased, 0} {
			v.start = n
			return
		}
		// Leased tokens move on to the new window.
		v.spent = [3]int64{max(0, v.spent[1]-leased), v.spent[2] + leased, 0}
	}
}

// slidingUsed returns the tokens charged to the current and next windows, plus the weighted share of the
// previous one, rounded up.
func (l *Limit) slidingUsed(v *level, now uint64) int64 {
	weight := big.NewInt(l.Per - int64(now%uint64(l.Per)))
	weight.Mul(weight, big.NewInt(v.spent[0])).Add(weight, big.NewInt(l.Per-1)).Div(weight, l.bigPer)
	return weight.Int64() + v.spent[1] + v.spent[2] + total(v.takes)
}

// opens returns the smallest e at which a take is allowed in a window, if there is one.
func (l *Limit) opens(previous, current, cost int64) (e int64, ok bool) {
	free := l.Rate - current - cost
	switch {
	case free < 0:
		return 0, false
	case previous <= free:
		return 0, true
	}
	most := new(big.Int).Mul(big.NewInt(free), l.bigPer) // of previous*(per-e)
	e = l.Per - most.Div(most, big.NewInt(previous)).Int64()
	return e, e < l.Per
}

func (l *Limit) untilSliding(v *level, now uint64, cost, leased int64) uint64 {
	e, spent := int64(now%uint64(l.Per)), v.spent
	for begins := -e; ; begins += l.Per {
		if at, ok := l.opens(spent[0], spent[1], cost); ok && spent[2] == 0 {
			return uint64(max(0, begins+at))
		}
		spent = [3]int64{spent[1] - leased, spent[2] + leased, 0}
	}
}

// spendSliding charges the sliding window in which the wait ends, which must be the current or the next one.
func (l *Limit) spendSliding(v *level, now uint64, cost int64, wait uint64) bool {
	per := uint64(l.Per)
	if wait >= 2*per {
		return false
	}
	ahead := (now%per + wait) / per
	if ahead > 1 || v.spent[1+ahead]+cost > maxNumber {
		return false
	}
	v.spent[1+ahead] += cost
	return true
}

// Window identifies a window. A fixed one may begin again after the clock was corrected, so it also has
// the clock's offset.
type Window struct{ start, offset int64 }

// WindowAt returns the window in which a take at p counts after its wait. ok is false if that is not clear, or
// if the limit has no windows.
func (l *Limit) WindowAt(p *Place, waitMS int64) (w Window, ok bool) {
	var ends [2]Window // for the shortest and the longest wait, because answers round up to milliseconds
	for i, ns := range []int64{max(0, waitMS*1e6-999_999), waitMS * 1e6} {
		switch l.Algorithm {
		case wire.FixedWindow:
			ends[i] = Window{l.windowOf(p.at.wall + ns), p.at.wall - int64(p.at.now)}
		case wire.SlidingWindow:
			ends[i].start = l.number(p.at.now + uint64(ns))
		default:
			return w, false
		}
	}
	return ends[0], ends[0] == ends[1]
}
