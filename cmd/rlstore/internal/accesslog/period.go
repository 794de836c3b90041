package accesslog

import (
	"maps"
	"slices"
	"time"
)

// maxGap is how many days may lie between a request and the rest of the log before it is a stray.
const maxGap = 45

// Period is the time that a log covers.
type Period struct {
	First, Last int64 // nanoseconds since 1970

	// Strays counts the requests far outside the period, such as those of a server with a wrong clock.
	Strays int64
	Stray  Place // one of them
}

// calendar sums up the requests of each day, by the day's number since 1970.
type calendar map[int64]*day

type day struct {
	first, last, requests int64
	example               Place
}

func (c *calendar) add(ns int64, at Place) {
	number := ns / int64(24*time.Hour)
	d := (*c)[number]
	if d == nil {
		if *c == nil {
			*c = calendar{}
		}
		d = &day{first: ns, example: at}
		(*c)[number] = d
	}
	d.first, d.last, d.requests = min(d.first, ns), max(d.last, ns), d.requests+1
}

// Period returns the time that the log covers. At each end, up to 1% of the requests, or a single one, can be strays.
func (l *Log) Period() (p Period) {
	days := slices.Sorted(maps.Keys(l.calendar))
	if len(days) == 0 {
		return p
	}
	few := min(max(1, l.Requests/100), (l.Requests-1)/2)
	p.First, p.Last = l.calendar[days[0]].first, l.calendar[days[len(days)-1]].last
	var before, early, late int64
	for i, number := range days[:len(days)-1] {
		d, next := l.calendar[number], l.calendar[days[i+1]]
		before += d.requests
		switch {
		case days[i+1]-number <= maxGap:
		case before <= few:
			p.First, p.Stray, early = next.first, d.example, before
		case l.Requests-before <= few && late == 0:
			p.Last, p.Stray, late = d.last, next.example, l.Requests-before
		}
	}
	p.Strays = early + late
	return p
}
