package usage_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

// wantNoExport checks that a query fails in both formats.
func (s store) wantNoExport(query, detail string) {
	s.t.Helper()
	for _, media := range []string{api.MediaJSON, api.MediaCSV} {
		status, text := s.call("GET", "/v1/usage?policy=plan&"+query, "", "Accept", media)
		testutil.Equal(s.t, query+" as "+media, status, http.StatusConflict)
		testutil.Contains(s.t, "the problem", text[:min(len(text), 1000)], detail)
	}
}

func TestAnExportHasAllRowsOrFails(t *testing.T) {
	s := newStore(t, monthly)
	for i := range 1500 {
		s.take(fmt.Sprint("k", i), 1)
	}
	s.Advance(31 * day)
	testutil.Equal(t, "the rows", strings.Count(s.list("ended_after=2026-01-01"), "Jan1-Feb1"), 1500)
	s.wantNoExport("ended_after=2026-01-01&limit=1499", "1500 rows")
	for _, window := range []string{"previous", "all", "2026-01-15"} {
		testutil.Equal(t, "the rows of "+window, strings.Count(s.list("window="+window), "Jan1-Feb1"), 1500)
	}
	testutil.Equal(t, "the largest rows", strings.Count(s.list("window=previous&limit=7"), "Jan1-Feb1"), 7)

	s.Advance(62 * day)
	s.wantNoExport("ended_after=2026-01-01", "2026-02-01T00:00:00Z")
	s.want("ended_after=2026-02-01T00:00:00Z", "")
}

func TestAnExportFailsIfABillingDaysRowIsGone(t *testing.T) {
	s := newStore(t, monthly+"\nplans: {pro: [{name: m, rate: 500}]}")
	s.must("PATCH", "/v1/policies/plan/overrides", `{"put":[{"key":"a","plan":"pro","starts_on":5}]}`)
	s.take("a", 7)
	s.Advance(62 * day) // to March 4
	s.want("ended_after=2026-01-01", "a m 7/500 Dec5-Jan5")
	s.Advance(day)
	s.wantNoExport("ended_after=2026-01-01", "2026-01-05T00:00:00Z")
	s.wantNoExport("ended_after=2026-01-01&key=a", "2026-01-05T00:00:00Z")
	s.want("ended_after=2026-01-01&key=b", "")
}

func TestAnExportGoesByTheKeepThatEachWindowHad(t *testing.T) {
	for _, keep := range []string{"keep: 1", "keep: 9"} {
		s := newStore(t, monthly)
		s.take("a", 7)
		s.Advance(40 * day)
		s.must("PUT", "/v1/policies/plan", strings.Replace(monthly, "keep: 2", keep, 1))
		s.Advance(30 * day)
		s.want("ended_after=2026-01-01", "a m 7/100 Jan1-Feb1")
		s.Advance(30 * day)
		s.wantNoExport("ended_after=2026-01-01", "no longer keeps")
	}
}

func TestAnEmptyFilterListsNobody(t *testing.T) {
	s := newStore(t, monthly)
	s.take("a", 1)
	for _, name := range strings.Fields("key tag prefix search limit_name above window ended_after ended_by") {
		s.want(name+"=", "error: "+name+" is empty")
	}
}

func TestAnExportWaitsForTheReservationsOfItsRows(t *testing.T) {
	s := newStore(t, monthly)
	s.take("b", 1)
	s.Advance(31*day - time.Minute)
	var reserved api.ReservationResponse
	body := s.must("POST", "/v1/reservations", `{"policy":"plan","key":"a","cost":90}`)
	testutil.Must(t, json.Unmarshal([]byte(body), &reserved))
	s.Advance(2 * time.Minute)
	s.must("POST", "/v1/reservations", `{"policy":"plan","key":"b","cost":5}`)
	s.wantNoExport("ended_after=2026-01-01", "open reservation")
	s.want("ended_after=2026-01-01&key=b", "b m 1/100 Jan1-Feb1")

	s.must("POST", "/v1/reservations/"+reserved.ReservationID+"/commit", `{"cost":2}`)
	s.want("ended_after=2026-01-01", "a m 2/100 Jan1-Feb1, b m 1/100 Jan1-Feb1")
}
