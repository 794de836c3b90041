package usage_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/client/rltest"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

const (
	day     = 24 * time.Hour
	monthly = "name: plan\nlimits: [{name: m, algorithm: fixed_window, rate: 100, per: month, keep: 2}]"
)

// store starts on 2026-01-01.
type store struct {
	*rltest.Store
	t *testing.T
}

func newStore(t *testing.T, policies string) store { return store{rltest.New(t, policies), t} }

func (s store) call(method, path, body string, headers ...string) (status int, text string) {
	r := httptest.NewRequest(method, "http://localhost"+path, strings.NewReader(body))
	r.Header.Set("Content-Type", "application/json")
	if method == http.MethodPut {
		r.Header.Set("Content-Type", "application/yaml")
	}
	for i := 0; i < len(headers); i += 2 {
		r.Header.Set(headers[i], headers[i+1])
	}
	w := httptest.NewRecorder()
	s.ServeHTTP(w, r)
	all, _ := io.ReadAll(w.Body)
	return w.Code, string(all)
}

func (s store) must(method, path, body string) string {
	s.t.Helper()
	status, text := s.call(method, path, body)
	if status >= 300 {
		s.t.Fatalf("%s %s: %s", method, path, text)
	}
	return text
}

func (s store) take(key string, cost int) {
	s.t.Helper()
	s.must("POST", "/v1/take", fmt.Sprintf(`{"policy":"plan","key":%q,"cost":%d}`, key, cost))
}

// list returns the rows of a query, or its error.
func (s store) list(query string) string {
	status, text := s.call("GET", "/v1/usage?policy=plan&"+query, "")
	if status != http.StatusOK {
		var p api.Problem
		testutil.Must(s.t, json.Unmarshal([]byte(text), &p))
		return "error: " + p.Detail
	}
	var list api.UsageList
	testutil.Must(s.t, json.Unmarshal([]byte(text), &list))
	var rows []string
	for _, u := range list.Usage {
		row := fmt.Sprintf("%s %s %d/%d", u.Key, u.LimitName, u.Used, u.Limit)
		if u.WindowStart != nil {
			row += u.WindowStart.Format(" Jan2") + u.WindowEnd.Format("-Jan2")
		}
		rows = append(rows, row)
	}
	if list.Total != len(rows) {
		rows = append(rows, fmt.Sprintf("%d in all", list.Total))
	}
	return strings.Join(rows, ", ")
}

func (s store) want(query, want string) {
	s.t.Helper()
	if got := s.list(query); got != want && !(strings.HasPrefix(want, "error: ") && strings.Contains(got, want[7:])) {
		s.t.Errorf("%s:\n got %s\nwant %s", query, got, want)
	}
}

func TestTheThreeQuestions(t *testing.T) {
	s := newStore(t, monthly)
	s.take("a", 80)
	s.take("b", 81)
	s.take("c:1", 5)
	s.take("b", 50) // denied
	s.must("POST", "/v1/refund", `{"policy":"plan","key":"c:1","cost":2}`)
	s.want("", "b m 81/100 Jan1-Feb1, a m 80/100 Jan1-Feb1, c:1 m 3/100 Jan1-Feb1")
	s.want("above=80%25", "b m 81/100 Jan1-Feb1")
	s.want("limit=1", "b m 81/100 Jan1-Feb1, 3 in all")
	s.want("prefix=c:", "c:1 m 3/100 Jan1-Feb1")

	s.Advance(31 * day)
	s.want("", "")
	s.take("a", 7)
	s.must("POST", "/v1/reset", `{"policy":"plan","key":"b"}`)
	s.want("window=previous&above=50%25", "b m 81/100 Jan1-Feb1, a m 80/100 Jan1-Feb1")
	s.want("window=all&key=a", "a m 80/100 Jan1-Feb1, a m 7/100 Feb1-Mar1")

	s.Advance(31 * day)
	s.want("window=2026-01-31&key=a", "a m 80/100 Jan1-Feb1")
	s.Advance(31 * day)
	s.want("window=2026-01-31", "error: is no longer kept")
	s.want("window=previous", "")
	s.want("window=2027-01-01", "error: has not begun")
	s.want("window=2026-03", "error: use current, previous") // it has two windows of a key with a billing day
	s.want("window=yesterday", "error: use current, previous")
	s.want("limit_name=x", `error: has no limit "x"; use m`)
	s.want("above=0.8", "error: must be a percentage")
}

func TestLimitsWithoutKeepReportTheirLevels(t *testing.T) {
	s := newStore(t, `name: plan
limits:
  - {name: bucket, rate: 1, per: 1s, burst: 20}
  - {name: daily, algorithm: fixed_window, rate: 100, per: 24h}
pool: [{rate: 1000, per: 1s}]`)
	s.take("a", 10)
	s.Advance(4 * time.Second)
	s.want("", "a bucket 6/20, a daily 10/100 Jan1-Jan2")
	s.want("window=2026-01-01T20:00:00Z", "a daily 10/100 Jan1-Jan2")
	s.want("limit_name=pool", "error: all keys share")
	s.Advance(day)
	s.want("", "")
	s.want("window=previous", "error: keeps no finished windows")
}

func TestUsageFollowsEdits(t *testing.T) {
	s := newStore(t, strings.Replace(monthly, ", keep: 2", "", 1))
	s.take("a", 30)
	s.Advance(31 * day)
	s.take("a", 40)
	s.must("PUT", "/v1/policies/plan", monthly)
	s.take("a", 1)
	s.want("", "a m 41/100 Feb1-Mar1")
	s.want("window=previous", "error: was not kept")

	s.Advance(19 * day)
	s.must("PUT", "/v1/policies/plan/overrides",
		"{key: a, ttl: 720h, limits: [{name: m, algorithm: fixed_window, rate: 20, per: month, starts_on: 17}]}")
	s.take("a", 1) // denied, because the limit still counts the 41
	s.must("POST", "/v1/take", `{"policy":"plan","key":"a","cost":2,"overdraw":true}`)
	s.want("", "a m 2/20 Feb20-Mar17")
	if peek := s.must("POST", "/v1/peek", `{"policy":"plan","key":"a"}`); strings.Count(peek, `"used":2`) != 2 {
		t.Errorf("the peek is %s", peek)
	}
	state, err := s.Client().Peek(t.Context(), "plan", "a")
	testutil.Must(t, err)
	testutil.Equal(t, "used", state.Used, 2)

	s.Advance(27 * day) // March 19
	s.take("a", 5)
	s.Advance(5 * day) // the override has ended
	s.want("window=all", "a m 41/100 Feb1-Feb20, a m 5/20 Mar17-Mar22, a m 2/20 Feb20-Mar17")
	s.want("window=previous", "a m 5/20 Mar17-Mar22, a m 2/20 Feb20-Mar17")

	s.must("PUT", "/v1/policies/plan?force=true", strings.Replace(monthly, ", keep: 2", "", 1))
	s.want("", "a m 5/100 Mar1-Apr1")
}

func TestAShortOverrideLeavesTheMonthsUsageAlone(t *testing.T) {
	s := newStore(t, monthly)
	s.take("a", 30)
	s.must("PUT", "/v1/policies/plan/overrides?force=true",
		"{key: a, ttl: 1h, limits: [{name: m, algorithm: fixed_window, rate: 500, per: 2s}]}")
	s.Advance(day)
	s.take("a", 1)
	s.want("", "a m 31/100 Jan1-Feb1")
}

func TestARefundFindsATakeThatHasWaited(t *testing.T) {
	s := newStore(t, strings.Replace(monthly, "month", "24h", 1))
	s.take("a", 100)
	var d api.Decision
	text := s.must("POST", "/v1/take", `{"policy":"plan","key":"a","cost":60,"max_wait_ms":86400000}`)
	testutil.Must(t, json.Unmarshal([]byte(text), &d))
	s.Advance(day)
	text = s.must("POST", "/v1/refund", `{"policy":"plan","key":"a","receipt":"`+d.Receipt+`"}`)
	if !strings.Contains(text, `"remaining":100`) {
		t.Errorf("the window that the take has waited for didn't get its tokens back: %s", text)
	}
	s.want("window=all", "a m 100/100 Jan1-Jan2")
}

func TestShortMonthsStartOnTheirLastDay(t *testing.T) {
	s := newStore(t, "time_zone: America/New_York\n"+strings.Replace(monthly, "keep: 2", "keep: 5, starts_on: 31", 1))
	for cost := range 4 {
		s.take("a", 10-cost)
		s.Advance(31 * day)
	}
	s.want("window=all", "a m 10/100 Dec31-Jan31, a m 9/100 Jan31-Feb28, a m 8/100 Feb28-Mar31, a m 7/100 Mar31-Apr30")
	s.want("window=2026-02-28", "a m 8/100 Feb28-Mar31")
}

func TestAReservationCountsOnceAcrossWindows(t *testing.T) {
	s := newStore(t, monthly)
	s.Advance(31*day - time.Minute)
	ids := map[string]string{}
	for _, key := range []string{"less", "more", "cancelled"} {
		var r api.ReservationResponse
		text := s.must("POST", "/v1/reservations", `{"policy":"plan","key":"`+key+`","cost":20,"ttl":"1h"}`)
		testutil.Must(t, json.Unmarshal([]byte(text), &r))
		ids[key] = "/v1/reservations/" + r.ReservationID
	}
	s.Advance(2 * time.Minute)
	s.take("less", 2)
	for range 2 {
		s.must("POST", ids["less"]+"/commit", `{"cost":5}`)
		s.must("POST", ids["more"]+"/commit", `{"cost":30}`)
		s.must("POST", ids["cancelled"]+"/cancel", `{}`)
	}
	s.want("window=previous", "more m 30/100 Jan1-Feb1, less m 5/100 Jan1-Feb1")
	s.want("", "less m 2/100 Feb1-Mar1")
}

func TestOverflowIsReported(t *testing.T) {
	for _, keep := range []string{", keep: 2", ""} {
		s := newStore(t, "max_keys: 1\npool: [{rate: 1000, per: 1s}]\n"+strings.Replace(monthly, ", keep: 2", keep, 1))
		for i := range 10 {
			s.take(fmt.Sprint("k", i), 3)
		}
		s.want("", "(overflow) m 27/0 Jan1-Feb1, k0 m 3/100 Jan1-Feb1")
		s.want("prefix=k5&above=99%25", "(overflow) m 27/0 Jan1-Feb1")
		text := s.must("POST", "/v1/usage", `{"policy":"plan","usage":[{"key":"k0","used":1},{"key":"new","used":1}]}`)
		if !strings.Contains(text, `"imported":1,"errors":[{"index":1`) || !strings.Contains(text, "no room") {
			t.Errorf("the import returned %s", text)
		}
	}
}

func TestAListingForOneKeyHasOnlyThatKey(t *testing.T) {
	s := newStore(t, "max_keys: 1\npool: [{rate: 1000, per: 1s}]\nplans: {pro: []}\n"+monthly)
	check := func(q api.UsageQuery, rows int, isComplete bool) {
		t.Helper()
		q.Policy = "plan"
		list, err := s.Client().Usage(t.Context(), q)
		testutil.Must(t, err)
		testutil.Equal(t, "the rows of "+q.Key, list.Total, rows)
		testutil.Equal(t, "whether they are complete", list.Incomplete == nil, isComplete)

		var csv strings.Builder
		endedBy, err := s.Client().ExportUsage(t.Context(), q, &csv)
		_, isIncomplete := errors.AsType[*client.IncompleteError](err)
		testutil.Equal(t, "the CSV rows of "+q.Key, strings.Count(csv.String(), "\n")-1, rows)
		testutil.Equal(t, "whether they are complete", !isIncomplete, isComplete)
		testutil.Equal(t, "whether an export can continue", !endedBy.IsZero(), q.EndedAfter != "")
	}
	testutil.Must(t, s.Client().SetTagPlan(t.Context(), "plan", "acme", "pro", 0))
	s.take("first", 3)
	check(api.UsageQuery{Key: "first"}, 1, true)
	s.take("stranger", 5)
	s.take("{acme}", 7)
	s.want("key={acme}", "{acme} m 7/100 Jan1-Feb1")
	check(api.UsageQuery{Key: "stranger"}, 0, false)
	check(api.UsageQuery{Key: "{acme}"}, 1, false) // it may have had no plan earlier in the month

	s.Advance(31 * day)
	for _, key := range []string{"{acme}", "first", "second", "third"} {
		s.take(key, 1)
	}
	s.want("prefix=none", "(overflow) m 2/0 Feb1-Mar1")
	check(api.UsageQuery{Key: "{acme}"}, 1, true)
	check(api.UsageQuery{Key: "third"}, 0, false)
	check(api.UsageQuery{Key: "{acme}", EndedAfter: "2026-01-01"}, 1, false)
}

func TestAPatternIsNotCreditedLikeAKey(t *testing.T) {
	s := newStore(t, strings.Replace(monthly, "keep: 2", "keep: 2, credits: true", 1))
	const advice = "use the key {acme} (--tag acme)"
	for _, tt := range []struct{ path, fields, want string }{
		{"/v1/credits", `"key":"{acme}*","id":"a","amount":5`, advice},
		{"/v1/credits", `"key":"vip:*","id":"a","amount":5`, "name one key"},
		{"/v1/credits", `"key":"{acme}","id":"a","amount":5`, `"balance":5`},
		{"/v1/credits/void", `"key":"{acme}*","id":"a"`, `"not-found"`},
		{"/v1/usage", `"usage":[{"key":"{acme}*","used":5}],"dry_run":true`, "use the key {acme}"},
		{"/v1/usage", `"usage":[{"key":"{acme}*","used":0},{"key":"chosen*","used":5}]`, `"imported":2`},
		{"/v1/pause", `"key":"{acme}*","duration":"1s"`, "use the key {acme}"},
		{"/v1/reset", `"key":"{acme}*"`, `"reset":true`},
	} {
		_, text := s.call("POST", tt.path, `{"policy":"plan",`+tt.fields+`}`)
		testutil.Contains(t, tt.path+" with "+tt.fields, text, tt.want)
	}
}

func TestTakesFromANodesMemoryAreIncluded(t *testing.T) {
	for _, mode := range []string{"leased", "soft"} {
		s := newStore(t, "mode: "+mode+"\n"+strings.Replace(monthly, "100", "100000", 1))
		for range 300 {
			s.take("a", 1)
		}
		s.want("", "a m 300/100000 Jan1-Feb1")
	}
}

func TestImportSetsTheCurrentWindow(t *testing.T) {
	s := newStore(t, monthly)
	s.take("a", 50)
	for range 2 {
		s.must("POST", "/v1/usage", `{"policy":"plan","usage":[{"key":"a","used":10},{"key":"=1+1","used":150}]}`)
	}
	s.want("", "=1+1 m 150/100 Jan1-Feb1, a m 10/100 Jan1-Feb1")
	d, err := s.Client().Take(t.Context(), "plan", "a", 91)
	testutil.Must(t, err)
	testutil.Equal(t, "decision", [2]any{d.Allowed, d.Remaining}, [2]any{false, int64(90)})

	text := s.must("POST", "/v1/usage", `{"policy":"plan","usage":[{"key":"b","used":1},{"key":"b","used":2},
		{"key":"c","used":-1},{"key":"d","limit_name":"x","used":1},{"key":"","used":1}]}`)
	testutil.Equal(t, "errors", strings.Count(text, `"index"`), 4)
	_, csv := s.call("GET", "/v1/usage?policy=plan&above=50%25", "", "Accept", "text/csv")
	testutil.Equal(t, "CSV", csv, "key,limit_name,used,limit,window_start,window_end\n"+
		"'=1+1,m,150,100,2026-01-01T00:00:00Z,2026-02-01T00:00:00Z\n")
	s.want("key=b", "")

	s.Advance(31 * day)
	d, err = s.Client().Take(t.Context(), "plan", "=1+1", 100)
	testutil.Must(t, err)
	testutil.Equal(t, "allowed in the next month", d.Allowed, true)
}

// slowReader calls meanwhile before it reads a response.
type slowReader struct {
	*httptest.ResponseRecorder
	meanwhile func()
}

func (w slowReader) Write(b []byte) (int, error) {
	w.meanwhile()
	return w.ResponseRecorder.Write(b)
}

func TestShortListsWithAHighLimitLeaveMemoryForTakes(t *testing.T) {
	s := newStore(t, monthly)
	s.take("a", 1)
	var listWhile func(others int)
	listWhile = func(others int) {
		w := slowReader{httptest.NewRecorder(), func() { s.take("a", 1) }}
		if others > 0 {
			w.meanwhile = func() { listWhile(others - 1) }
		}
		s.ServeHTTP(w, httptest.NewRequest("GET", "http://localhost/v1/usage?policy=plan&limit=100000", nil))
		testutil.Equal(t, "the status of a listing", w.Code, http.StatusOK)
	}
	listWhile(10)
	s.want("", "a m 2/100 Jan1-Feb1")
}

// A pool moves all keys to one shard.
func TestAKeyHasOneRowAlthoughAPoolComesAndGoes(t *testing.T) {
	s := newStore(t, monthly)
	for _, doc := range []string{monthly + "\npool: [{name: pool, rate: 1000, per: 1s}]", monthly, monthly} {
		s.take("a", 30)
		s.must("PUT", "/v1/policies/plan?force=true", doc)
	}
	s.want("above=80%25", "a m 90/100 Jan1-Feb1")
}

func TestADeletedPolicyCanBeListedUntilItIsPurged(t *testing.T) {
	s := newStore(t, monthly)
	s.take("{Hooli}ann", 30)
	s.take("b", 1)
	s.must("DELETE", "/v1/policies/plan", "")
	s.Advance(31 * day)
	s.want("window=previous&search=hOOl", "{Hooli}ann m 30/100 Jan1-Feb1")
	s.must("DELETE", "/v1/policies/plan?purge=true", "")
	s.want("window=previous", `error: there is no policy "plan"`)
}

func TestRefundsResetsAndImportsReachTheUsageFromBeforeAPool(t *testing.T) {
	s := newStore(t, monthly)
	var d api.Decision
	testutil.Must(t, json.Unmarshal([]byte(s.must("POST", "/v1/take", `{"policy":"plan","key":"a","cost":20}`)), &d))
	for _, key := range []string{"a", "b", "c"} {
		s.take(key, 30)
	}
	s.Advance(time.Second)
	s.must("PUT", "/v1/policies/plan?force=true", monthly+"\npool: [{name: pool, rate: 1000, per: 1s}]")
	s.must("POST", "/v1/refund", `{"policy":"plan","key":"a","receipt":"`+d.Receipt+`"}`)
	s.must("POST", "/v1/reset", `{"policy":"plan","key":"b","keep_usage":false}`)
	s.must("POST", "/v1/usage", `{"policy":"plan","usage":[{"key":"c","used":7}]}`)
	s.take("a", 1)
	s.want("", "a m 31/100 Jan1-Feb1, c m 7/100 Jan1-Feb1")
	s.Advance(31 * day)
	s.take("b", 1)
	s.want("window=previous", "a m 31/100 Jan1-Feb1, c m 7/100 Jan1-Feb1")
}

// The job runs each day, or on the first of each month.
func TestAJobThatListsThePreviousWindowGetsEachTokenOnce(t *testing.T) {
	daily, late := strings.Replace(monthly, "month", "24h", 1), strings.Replace(monthly, "keep", "starts_on: 17, keep", 1)
	for _, docs := range [][]string{{monthly, daily}, {daily, monthly}, {monthly, late}, {late, monthly}} {
		for _, editOn := range []int{30, 45, 58, 59} {
			s, doc, billed := newStore(t, docs[0]), docs[0], int64(0)
			s.Advance(time.Hour)
			for n := range 150 {
				date := time.Date(2026, 1, 1+n, 0, 0, 0, 0, time.UTC).Day()
				if doc == daily || date == 1 {
					var list api.UsageList
					_, text := s.call("GET", "/v1/usage?policy=plan&window=previous", "")
					testutil.Must(t, json.Unmarshal([]byte(text), &list))
					for _, u := range list.Usage {
						billed += u.Used
					}
				}
				if n < 90 {
					s.take("a", 1)
				}
				if s.Advance(time.Hour); n == editOn {
					doc = docs[1]
					s.must("PUT", "/v1/policies/plan?force=true", doc)
				}
				s.Advance(23 * time.Hour)
			}
			testutil.Equal(t, fmt.Sprintf("the bills with an edit on day %d from\n%s to\n%s", editOn, docs[0], doc), billed, 90)
		}
	}
}

func TestRowsOutliveTheEditsThatWouldNoLongerKeepThem(t *testing.T) {
	s := newStore(t, monthly+"\nanonymous: {limits: [{name: m, algorithm: fixed_window, rate: 50, per: month, keep: 2}]}")
	s.take("a", 7)
	s.must("POST", "/v1/take", `{"policy":"plan","key":"b","cost":30,"anonymous":true}`)
	s.Advance(31 * day)
	s.must("PUT", "/v1/policies/plan?force=true", strings.Replace(monthly, ", keep: 2", "", 1))
	s.want("window=previous", "a m 7/100 Jan1-Feb1")
	testutil.Contains(t, "the anonymous usage", s.must("GET", "/v1/usage?policy=plan:anonymous&window=all", ""), `"used":30`)
}

func TestAReservationLastsTenMinutes(t *testing.T) {
	s := newStore(t, monthly)
	var r api.ReservationResponse
	text := s.must("POST", "/v1/reservations", `{"policy":"plan","key":"a","cost":70}`)
	testutil.Must(t, json.Unmarshal([]byte(text), &r))
	s.Advance(9 * time.Minute)
	path := "/v1/reservations/" + r.ReservationID
	testutil.Contains(t, "the renewal", s.must("POST", path+"/renew", `{}`), `"ttl_ms":600000`)
	s.must("POST", path+"/commit", `{"cost":4}`)
	s.want("", "a m 4/100 Jan1-Feb1")
}
