package calendar

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/rlstore/rlstore/internal/policy/policydoc"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

const second = int64(time.Second)

var zones = []string{"UTC", "Europe/Berlin", "America/New_York", "Asia/Kolkata", "Australia/Lord_Howe"}

// zoneRulesFrom is the creation time of test policies. Their zone rules cover 2025 to 2046.
var zoneRulesFrom = time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)

// windowAround finds the window that contains t, using package time. Except for months, it tries every
// minute.
func windowAround(per int64, loc *time.Location, t int64) (start, end int64) {
	if per == 0 {
		at := time.Unix(0, t).In(loc)
		first := time.Date(at.Year(), at.Month(), 1, 0, 0, 0, 0, loc)
		return first.UnixNano(), first.AddDate(0, 1, 0).UnixNano()
	}
	local := func(t int64) int64 {
		_, offset := time.Unix(0, t).In(loc).Zone()
		return t + int64(offset)*second - 4*Day // since 1970-01-05, a Monday
	}
	const minute = 60 * second
	begins := func(t int64) bool { // after January 1970, where division rounds down
		return local(t)%per == 0 || local(t)/per != local(t-1)/per
	}
	for start = t - t%minute; !begins(start); {
		start -= minute
	}
	for end = start + minute; !begins(end); {
		end += minute
	}
	return start, end
}

// TestWindowsMatchPackageTime compares a calendar with Go's time package, window by
// window. Half of the tests begin just before a clock change.
func TestWindowsMatchPackageTime(t *testing.T) {
	seed := testutil.Seed(t)
	r := rand.New(rand.NewPCG(seed, 0))
	for _, name := range zones {
		loc, err := time.LoadLocation(name)
		testutil.Must(t, err)
		rules, err := policydoc.ZoneRules(name, zoneRulesFrom)
		testutil.Must(t, err)
		local := func(ns int64) time.Time { return time.Unix(0, ns).In(loc) }
		for _, per := range []int64{60 * second, 3600 * second, 7 * 3600 * second, 24 * 3600 * second, 0} {
			c := Calendar{Length: per, Zone: NewZone(rules)}
			for range 30 {
				at := zoneRulesFrom.UnixNano() + r.Int64N(15*365*Day)
				if len(rules) > 1 && r.IntN(2) == 0 { // not one of the last: the test needs some time after it
					at = rules[1+r.IntN(len(rules)*3/4)].At()*second - r.Int64N(3*3600*second)
				}
				first, end := windowAround(per, loc, at)
				start := first
				for n := int64(0); n < 6; n++ {
					inside := start + r.Int64N(end-start)
					if got := c.Start(inside); got != start {
						t.Fatalf("%s, per %d: %v lies in the window of %v, want %v",
							name, per, local(inside), local(got), local(start))
					}
					if got := c.Count(first, inside); got != n {
						t.Fatalf("%s, per %d: %d windows begin between %v and %v, want %d",
							name, per, got, local(first), local(inside), n)
					}
					if got, ok := c.NthStart(first, n+1); !ok || got != end {
						t.Fatalf("%s, per %d: window %d after %v begins at %v, %v, want %v",
							name, per, n+1, local(first), local(got), ok, local(end))
					}
					start, end = windowAround(per, loc, end)
				}
			}
		}
	}
}

func TestWindowsAroundClockChanges(t *testing.T) {
	const hour = 3600 * second
	for _, tt := range []struct {
		zone, at string // UTC
		per      int64
		start    string
		length   int64
	}{
		{"Europe/Berlin", "2026-03-29T12:00:00Z", Day, "2026-03-28T23:00:00Z", 23 * hour},
		{"Europe/Berlin", "2026-10-25T12:00:00Z", Day, "2026-10-24T22:00:00Z", 25 * hour},
		{"Europe/Berlin", "2026-10-25T00:30:00Z", hour, "2026-10-25T00:00:00Z", hour}, // 2 o'clock
		{"Europe/Berlin", "2026-10-25T01:30:00Z", hour, "2026-10-25T01:00:00Z", hour}, // and again
		{"America/New_York", "2026-03-08T12:00:00Z", Day, "2026-03-08T05:00:00Z", 23 * hour},
		{"Asia/Kolkata", "2026-03-08T12:00:00Z", Day, "2026-03-07T18:30:00Z", 24 * hour},
		{"Australia/Lord_Howe", "2026-04-04T20:00:00Z", Day, "2026-04-04T13:00:00Z", 24*hour + hour/2},
		{"Australia/Lord_Howe", "2026-04-04T15:15:00Z", hour, "2026-04-04T14:00:00Z", hour + hour/2},
		{"UTC", "2026-12-17T12:00:00Z", 7 * Day, "2026-12-14T00:00:00Z", 7 * Day},
		{"Europe/Berlin", "2026-03-29T12:00:00Z", 7 * Day, "2026-03-22T23:00:00Z", 7*Day - hour},
		{"Europe/Berlin", "2026-03-15T00:00:00Z", 0, "2026-02-28T23:00:00Z", 31*Day - hour},
		{"UTC", "2028-02-10T00:00:00Z", 0, "2028-02-01T00:00:00Z", 29 * Day},
	} {
		rules, err := policydoc.ZoneRules(tt.zone, zoneRulesFrom)
		testutil.Must(t, err)
		at, _ := time.Parse(time.RFC3339, tt.at)
		c := Calendar{Length: tt.per, Zone: NewZone(rules)}
		start := c.Start(at.UnixNano())
		end, _ := c.NthStart(start, 1)
		window := fmt.Sprintf("the window of %s in %s, per %v", tt.at, tt.zone, time.Duration(tt.per))
		testutil.Equal(t, "the start of "+window, time.Unix(0, start).UTC().Format(time.RFC3339), tt.start)
		testutil.Equal(t, "the length of "+window, time.Duration(end-start), time.Duration(tt.length))
	}
}
