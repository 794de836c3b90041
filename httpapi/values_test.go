package httpapi

import (
	"fmt"
	"testing"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

func TestWholeFloatsAreIntegers(t *testing.T) {
	node := newBudgetNode(t)
	wantFields(t, node.post("/v1/take", `{"policy":"squad","key":"a","cost":5.0}`), 200, `{"remaining":65}`)
	wantFields(t, node.post("/v1/take", `{"policy":"squad","key":"b","costs":{"tokens":1.2e1}}`), 200, `{"remaining":58}`)
	wantFields(t, node.post("/v1/take/batch", `{"requests":[{"policy":"squad","key":"c"},{"policy":"squad","key":"c","cost":2.000}]}`),
		200, `{"results":[{"remaining":69},{"remaining":67}]}`)
	wantProblem(t, node.post("/v1/take", `{"policy":"squad","key":"a","cost":5.0,"kost":1}`), api.InvalidRequest, "unknown field kost")
}

func TestDaysAndUnitsAreReadOrExplained(t *testing.T) {
	node := newTestNode(t)
	node.addPolicies(`{name: p, limits: [{name: m, algorithm: fixed_window, rate: 1, per: month}], plans: {pro: [{name: m, rate: 2}]}}`)
	for i, day := range []string{`"08"`, `8.0`} {
		body := fmt.Sprintf(`{"key":"k%d","plan":"pro","starts_on":%s}`, i, day)
		wantFields(t, node.put("/v1/policies/p/overrides", body), 201, `{"starts_on":8}`)
	}
	wantProblem(t, node.post("/v1/reservations", `{"policy":"p","key":"k","ttl":30}`), api.InvalidRequest, `such as "30s"`)
	wantProblem(t, node.put("/v1/cluster/settings", `{"bucket_memory":1073741824}`), api.InvalidRequest, `"1073741824"; use a value such as 512MiB`)
}

func TestExpiriesAreReadAsPaymentProvidersWriteThem(t *testing.T) {
	node := newBudgetNode(t)
	add := func(expiry string) response {
		return node.post("/v1/credits", fmt.Sprintf(`{"policy":"prepaid","key":"k","id":%q,"amount":5000.0,"expires_at":%s}`, expiry, expiry))
	}
	for _, expiry := range []string{
		`4070908800`, `4070908800.0`, `"4070908800"`, `4070908800000`, `"2099-01-01T01:00:00+01:00"`, `"2099-01-01 00:00:00 UTC"`,
	} {
		wantFields(t, add(expiry), 200, `{"amount":5000,"expires_at":"2099-01-01T00:00:00Z"}`)
	}
	for _, expiry := range []string{`2001110400`, `2001110400000`, `2.0011104e9`} { // these look like 2001-11-04
		wantFields(t, add(expiry), 200, `{"expires_at":"2033-05-31T00:00:00Z"}`)
	}
	for expiry, advice := range map[string]string{
		`"2099-01-01"`:          "for UTC, write 2099-01-01T00:00:00Z",
		`"2099-01-01T12:00:00"`: "no time zone",
		`"01/02/2099"`:          "write the year first",
		`20990101`:              "without hyphens",
		`0`:                     "leave it out for never",
		`86400`:                 "Unix seconds",
		`true`:                  "Unix seconds",
	} {
		wantProblem(t, add(expiry), api.InvalidRequest, advice)
	}
}

func TestTimesInQueries(t *testing.T) {
	noon := time.Date(2027, 1, 15, 12, 0, 0, 0, time.UTC)
	for raw, advice := range map[string]string{
		"2027-01-15T12:00:00Z": "", "2027-01-15T13:00:00%2B01:00": "", "2027-01-15T13:00:00+01:00": "",
		"2027-01-15T17:30:00.000+0530": "", "2027-01-15%2013:00:00%20+0100": "", "2027-01-15T07:00:00-05:00": "",
		"1800014400": "", "1800014400000": "", "1h": "",
		"2027-01-15": "no time zone", "2027-01-15+12:00": "no time zone", "3600": "unit is missing",
	} {
		var q query
		testutil.Must(t, q.parse("since="+raw, []string{"since"}))
		got := q.time("since", noon.Add(time.Hour))
		if advice != "" {
			testutil.Contains(t, raw, fmt.Sprint(q.err), advice)
		} else if q.err != nil || !got.Equal(noon) {
			t.Errorf("%s: %v, %v", raw, got, q.err)
		}
	}
}
