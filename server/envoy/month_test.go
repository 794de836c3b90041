package envoy

import (
	"testing"
	"time"

	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/server/envoy/rules"
)

func TestMonthsCanFollowTheCalendar(t *testing.T) {
	f := start(t, "{key: a, rate_limit: {requests_per_unit: 1, unit: month}}",
		vars{"USE_CALENDAR_MONTH_RATE_LIMIT": "true"})
	config, err := rules.Build([]rules.Document{{Domain: "shop"}}, rules.Options{CalendarMonths: true})
	testutil.Must(t, err)
	for _, month := range []time.Month{time.February, time.March, time.April} {
		end := time.Date(2027, month, 1, 0, 0, 0, 0, time.UTC)
		resp, err := f.ask("a=1 z=1,1/MONTH")
		testutil.Equal(t, "the first response", formatResponse(resp, err), "OK 0/1 0/1")
		left := end.Sub(f.Now())
		testutil.Equal(t, "the reset", resp.Statuses[0].DurationUntilReset.AsDuration(), left.Round(time.Second))
		unused, err := config["shop"].Match(parseRequest("z=1,1/MONTH").Descriptors[0])
		testutil.Must(t, err)
		testutil.Equal(t, "the reset of an unused counter", unused.Limits[0].UntilReset(f.Now()), left)
		f.Advance(left - time.Second)
		f.wantResponse("a=1 z=1,1/MONTH", "OVER_LIMIT !0/1 !0/1")
		f.Advance(time.Second)
	}
}
