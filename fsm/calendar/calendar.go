// Package calendar computes the boundaries of hours, days, months and other windows in a time zone. Unlike package
// time, it never reads the host's time zone database, so every replica computes the same result.
package calendar

import (
	"math"
	"slices"

	"github.com/rlstore/rlstore/api"
)

// Calendar divides time into windows. If Length is 0, each window is a month; otherwise, it
// lasts Length nanoseconds of local time, counted from a Monday, so that weeks begin on
// Mondays. It uses integers only.
//
// Clock changes, such as the start of daylight saving time, don't interrupt a window as
// long as local time stays inside it. Otherwise, a new window begins. So a day may have 23
// or 25 hours, and the hour that occurs twice in autumn is two windows. If the clock goes back to the start of a
// window, that window begins again; [Zone.ForWindows] prevents that.
//
// A window is identified by its start, in nanoseconds of UTC since 1970.
type Calendar struct {
	Length int64
	Zone   *Zone
	// LateDays is how many days after the first of a month its window begins, 0 to 30. If the month is too short, the
	// window begins on its last day.
	LateDays int64
	// Known is one of the windows, or the zero value. It changes no result, but saves the arithmetic for times inside it.
	Known Window
}

// Window is the time from Start until just before End.
type Window struct{ Start, End int64 }

// Contains reports whether t is in the window.
func (w Window) Contains(t int64) bool { return w.Start <= t && t < w.End }

// WindowAt returns the window that contains t, or the zero value if that ends after MaxTime.
func (c Calendar) WindowAt(t int64) Window {
	if end, ok := c.NthStart(t, 1); ok {
		return Window{c.Start(t), end}
	}
	return Window{}
}

// Zone is a time zone: a list of offsets, each valid from some moment. A nil zone is UTC.
type Zone struct {
	from   []int64 // ascending; the first is the beginning of time
	offset []int64 // nanoseconds east of UTC
}

// NewZone returns the zone with these clock changes.
func NewZone(shifts []api.ZoneShift) *Zone {
	if len(shifts) == 0 {
		return nil
	}
	z := &Zone{}
	for i, s := range shifts {
		from := s.At() * 1e9
		if i == 0 {
			from = math.MinInt64
		}
		z.from = append(z.from, from)
		z.offset = append(z.offset, s.Offset()*1e9)
	}
	return z
}

// Equal reports whether two zones have the same clock changes.
func (z *Zone) Equal(o *Zone) bool {
	if z == nil || o == nil {
		return z == o
	}
	return slices.Equal(z.from, o.from) && slices.Equal(z.offset, o.offset)
}

// ForWindows returns a zone in which no window of c begins twice, unless the clock repeats all of it.
// For example, Havana sets its clocks back from 01:00 to midnight, and that must not begin another day.
//
// The new zone has the same changes, but delays those that would cause a second beginning.
func (z *Zone) ForWindows(c Calendar) *Zone {
	if z == nil || c.Length < 0 {
		return z
	}
	delayed := &Zone{slices.Clone(z.from), z.offset}
	for i := 1; i < len(z.from); i++ {
		before, after := z.offset[i-1], z.offset[i]
		if after >= before || z.from[i] > MaxTime {
			continue
		}
		number := c.windowNumber(z.from[i] - 1 + before) // of the window that the change interrupts
		at := c.localStart(number) - after + 1           // when the new time is past its start
		if c.Length != 0 && c.Length <= before-after {
			at = c.localStart(number+1) - before // it occurs twice, so let it end first
		}
		if _, _, next := z.span(i); z.from[i] < at && at < next {
			delayed.from[i] = at
		}
	}
	return delayed
}

// spanAt returns the index of the offset in effect at t.
func (z *Zone) spanAt(t int64) int {
	if z == nil {
		return 0
	}
	i, found := slices.BinarySearch(z.from, t)
	if found {
		return i
	}
	return i - 1
}

// span returns offset i and the interval during which it is in effect.
func (z *Zone) span(i int) (offset, from, to int64) {
	if z == nil {
		return 0, math.MinInt64, math.MaxInt64
	}
	to = math.MaxInt64
	if i+1 < len(z.from) {
		to = z.from[i+1]
	}
	return z.offset[i], z.from[i], to
}

// windowNumber returns the number of the window that contains a local time.
func (c Calendar) windowNumber(local int64) int64 {
	if c.Length != 0 {
		return floorDiv(local-firstMonday, c.Length)
	}
	const averageMonth = daysPerEra * (Day / (400 * 12))
	month := 1970*12 + floorDiv(local, averageMonth) + 1 // real months differ from average ones by a few days at most
	for c.localStart(month) > local {
		month--
	}
	return month
}

// localStart returns the local time at which the window with this number begins.
func (c Calendar) localStart(number int64) int64 {
	if c.Length != 0 {
		return firstMonday + number*c.Length
	}
	day := firstDay(number)
	if c.LateDays != 0 {
		day = min(day+c.LateDays, firstDay(number+1)-1)
	}
	return day * Day
}

// firstDay returns the number of days from 1970-01-01 to the month with this number.
func firstDay(month int64) int64 {
	year := floorDiv(month, 12)
	return daysBeforeMonth(year, month-year*12+1)
}

// Start returns the start of the window that contains t.
func (c Calendar) Start(t int64) int64 {
	if c.Known.Contains(t) {
		return c.Known.Start
	}
	for i := c.Zone.spanAt(t); ; i-- {
		offset, from, _ := c.Zone.span(i)
		number := c.windowNumber(t + offset)
		if s := c.localStart(number) - offset; s >= from {
			return s
		}
		// The window began before the offset changed, unless another one ended there.
		before, _, _ := c.Zone.span(i - 1)
		if c.windowNumber(from-1+before) != number {
			return from
		}
		t = from - 1
	}
}

// startsAt reports whether a window begins when offset i takes effect.
func (c Calendar) startsAt(i int) bool {
	offset, from, _ := c.Zone.span(i)
	before, _, _ := c.Zone.span(i - 1)
	number := c.windowNumber(from + offset)
	return c.localStart(number)-offset == from || c.windowNumber(from-1+before) != number
}

// Count returns how many windows begin in the interval (a, b].
func (c Calendar) Count(a, b int64) (n int64) {
	if c.Known.Contains(a) && c.Known.Contains(b) {
		return 0
	}
	for i := c.Zone.spanAt(a); a < b; i++ {
		offset, _, to := c.Zone.span(i)
		if b < to {
			return n + c.windowNumber(b+offset) - c.windowNumber(a+offset)
		}
		n += c.windowNumber(to-1+offset) - c.windowNumber(a+offset)
		if c.startsAt(i + 1) {
			n++
		}
		a = to
	}
	return n
}

// NthStart returns the start of the nth window after t, for n >= 1. ok is false if it is beyond MaxTime.
func (c Calendar) NthStart(t, n int64) (start int64, ok bool) {
	if n == 1 && c.Known.Contains(t) {
		return c.Known.End, true
	}
	for i := c.Zone.spanAt(t); ; i++ {
		offset, _, to := c.Zone.span(i)
		if to != math.MaxInt64 {
			if here := c.windowNumber(to-1+offset) - c.windowNumber(t+offset); n > here {
				n -= here
				if c.startsAt(i + 1) {
					n--
					if n == 0 {
						return to, true
					}
				}
				t = to
				continue
			}
		}
		number := c.windowNumber(t+offset) + n
		if last := c.windowNumber(MaxTime) + 1; number > last {
			return 0, false
		}
		return c.localStart(number) - offset, true
	}
}

// Times are in nanoseconds.
const (
	Day         = 24 * 3600 * 1_000_000_000
	MaxTime     = 1 << 62 // the year 2116, so that sums fit in 64 bits
	firstMonday = 4 * Day // 1970-01-05
)

func floorDiv(a, b int64) int64 {
	q := a / b
	if a%b < 0 {
		q--
	}
	return q
}

// An era is 400 years, after which the calendar repeats.
const daysPerEra = 146_097

// daysBeforeMonth returns the number of days from 1970-01-01 to the first of a month, 1 to 12.
//
// It is from Howard Hinnant's https://howardhinnant.github.io/date_algorithms.html. There, a year begins in March,
// so that the leap day comes last.
func daysBeforeMonth(year, month int64) int64 {
	if month <= 2 {
		year--
	}
	era := floorDiv(year, 400)
	yearOfEra := year - era*400
	monthsSinceMarch := (month + 9) % 12
	dayOfEra := yearOfEra*365 + yearOfEra/4 - yearOfEra/100 + (153*monthsSinceMarch+2)/5
	return era*daysPerEra + dayOfEra - 719_468
}
