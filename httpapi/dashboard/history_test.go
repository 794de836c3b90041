package dashboard

import (
	"fmt"
	"testing"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

func windowAt(t *testing.T, start, end string) api.Usage {
	parse := func(text string) *time.Time {
		at, err := time.Parse(time.RFC3339, text)
		testutil.Must(t, err)
		return new(at.UTC())
	}
	return api.Usage{WindowStart: parse(start), WindowEnd: parse(end), Limit: 100}
}

func TestWindowsAreNamedInThePolicysTimeZone(t *testing.T) {
	for _, tt := range []struct{ start, end, want string }{
		{"2026-11-01T00:00:00+01:00", "2026-12-01T00:00:00+01:00", "November 2026"},
		{"2026-12-17T00:00:00+01:00", "2027-01-17T00:00:00+01:00", "Dec 17, 2026 to Jan 16, 2027"},
		{"2026-11-17T00:00:00+01:00", "2026-12-17T00:00:00+01:00", "Nov 17 to Dec 16, 2026"},
		{"2026-03-29T00:00:00+01:00", "2026-03-30T00:00:00+02:00", "Mar 29, 2026"},
		{"2026-11-05T00:00:00+01:00", "2026-11-05T01:00:00+01:00", "Nov 5, 2026, 00:00 to 01:00 CET"},
		{"2026-11-05T09:00:10+01:00", "2026-11-05T09:00:20+01:00", "Nov 5, 2026, 09:00:10 to 09:00:20 CET"},
		{"2026-11-05T01:00:00+01:00", "2026-11-06T13:00:00+01:00", "Nov 5, 2026, 01:00 to Nov 6, 2026, 13:00 CET"},
	} {
		rows := newUsageRows([]api.Usage{windowAt(t, tt.start, tt.end)}, &api.Policy{TimeZone: "Europe/Berlin"}, nil)
		testutil.Equal(t, "the window from "+tt.start, rows[0].Window(), tt.want)
	}
}

func TestWindowsWithoutUsageAreGapsInTheChart(t *testing.T) {
	first := windowAt(t, "2026-11-01T00:00:00Z", "2026-11-02T00:00:00Z")
	fifth := windowAt(t, "2026-11-05T00:00:00Z", "2026-11-06T00:00:00Z")
	first.Used, fifth.Used = 200, 50
	now := first.WindowStart.AddDate(0, 0, 10)
	var got string
	for _, b := range layOut(newUsageRows([]api.Usage{first, fifth}, &api.Policy{}, nil), now) {
		got += fmt.Sprintf("%s at %.0f, used %.0f, limit %.0f; ", b.Label, b.Center(), 100-b.UsedTop, 100-b.LimitTop)
	}
	testutil.Equal(t, "the bars", got, "Nov 5 at 45, used 25, limit 50; Nov 1 at 5, used 100, limit 50; ")
}

func TestTheAxisHasRoundNumbers(t *testing.T) {
	for _, tt := range []struct {
		unit        string
		used, limit int64
		want        string
	}{
		{"", 1, 0, "[{100 0} {0 1}]"},
		{"calls", 8000, 5000, "[{100 0} {75 2k} {50 4k} {25 6k} {0 8k}]"},
		{"", 7, 2_000_000, "[{100 0} {75 500k} {50 1M} {25 1.5M} {0 2M}]"},
		{"microdollars", 7, 400_000, "[{100 0} {75 0.1} {50 0.2} {25 0.3} {0 0.4}]"},
	} {
		h := history{Bars: []bar{{usageRow: usageRow{Usage: api.Usage{Used: tt.used, Limit: tt.limit}, Unit: tt.unit}}}}
		testutil.Equal(t, "the ticks", fmt.Sprint(h.Ticks()), tt.want)
	}
}
