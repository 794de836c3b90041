package dashboard_test

import (
	"encoding/csv"
	"fmt"
	"html"
	"net/http"
	"net/http/httptest"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client/rltest"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

// billingSite is a dashboard for a store whose clock the test controls.
type billingSite struct {
	*fixture
	store *rltest.Store
	pages http.Handler
}

func newBillingSite(t *testing.T, limits string) *billingSite {
	store := rltest.New(t, "{name: bill, plans: {pro: [{name: month, rate: 2000}]}, limits: ["+limits+"]}",
		rltest.At(time.Date(2027, 3, 3, 12, 0, 0, 0, time.UTC)))
	return &billingSite{&fixture{t: t, Client: store.Client()}, store, dashboardOfStore(store)}
}

// visit gets a page or, with a form, the page to which submitting that leads.
func (s *billingSite) visit(path, form string) string {
	s.t.Helper()
	r, w := httptest.NewRequest(http.MethodGet, "http://localhost"+path, strings.NewReader(form)), httptest.NewRecorder()
	if form != "" {
		r.Method = http.MethodPost
		r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	}
	s.pages.ServeHTTP(w, r)
	if w.Code == http.StatusSeeOther {
		return s.visit(w.Header().Get("Location"), "")
	}
	testutil.Equal(s.t, "the status of "+path+" "+form, w.Code, http.StatusOK)
	return w.Body.String()
}

// billed sums the rows of the limit month in a download.
func (s *billingSite) billed(path string) (sum int) {
	s.t.Helper()
	rows, err := csv.NewReader(strings.NewReader(s.visit(path, ""))).ReadAll()
	testutil.Must(s.t, err)
	for _, row := range rows {
		if used, _ := strconv.Atoi(row[2]); row[1] == "month" {
			sum += used
		}
	}
	return sum
}

const billedMonth = "{name: month, algorithm: fixed_window, rate: 1000, per: month, keep: 3, credits: true}"

func TestEachRefundsMessageAgreesWithTheCSV(t *testing.T) {
	const page, download = "/ui/key?policy=bill&key=acme", "/ui/usage.csv?policy=bill"
	const twoLimits = "{name: second, rate: 100, per: 1s}, " + billedMonth
	act := func(forms ...string) func(*billingSite) {
		return func(s *billingSite) {
			for _, form := range forms {
				s.visit(page, form)
			}
		}
	}
	for name, tt := range map[string]struct {
		limits string
		after  func(*billingSite) // a take of 100
		falls  int                // the bill, in three refunds of 60
	}{
		"right away":     {billedMonth, act(), 100},
		"after a refill": {twoLimits, func(s *billingSite) { s.store.Advance(time.Minute) }, 100},
		"after a reset":  {billedMonth, act("action=reset&confirmed=true"), 100},
		"under a ban":    {twoLimits, act("action=ban&reason=fraud"), 100},
		"while exempt":   {billedMonth, act("action=access&access=allow"), 0},
		"next month":     {billedMonth, func(s *billingSite) { s.store.Advance(31 * 24 * time.Hour) }, 0},
		"after a void": {billedMonth, func(s *billingSite) {
			s.visit(page, "action=credit&id=g&amount=500")
			s.take("bill", "acme", 1200)
			s.visit(page, "action=void&id=g")
		}, 180},
	} {
		t.Run(name, func(t *testing.T) {
			s := newBillingSite(t, tt.limits)
			s.take("bill", "acme", 100)
			tt.after(s)
			first := s.billed(download)
			for _, id := range []string{"a", "a", "b", "c"} {
				before := s.billed(download)
				body := s.visit(page, "action=refund&cost=60&request_id="+id)
				message := textOf(regexp.MustCompile(`(?s)role="status">.*?</p>`).FindString(body))
				if after := s.billed(download); after == before {
					wantWithout(t, message, "went from")
				} else {
					want := fmt.Sprintf("The refund was applied. The billed usage of month went from %d to %d.", before, after)
					testutil.Contains(t, "the message", strings.ReplaceAll(message, ",", ""), want)
				}
			}
			testutil.Equal(t, "what came off the bill", first-s.billed(download), tt.falls)
		})
	}
}

func TestARefundToALooserLimitIsNotReportedAsNothing(t *testing.T) {
	s := newBillingSite(t, "{name: second, rate: 100, per: 1s}, {name: month, rate: 1000, per: 720h}")
	s.take("bill", "acme", 100)
	s.store.Advance(time.Minute)
	text := textOf(s.visit("/ui/key?policy=bill&key=acme", "action=refund&cost=100"))
	wantInOrder(t, text, "The refund was applied", "1,000 of 1,000 left")

	r := httptest.NewRequest(http.MethodPost, "http://localhost/v1/refund", strings.NewReader(`{"policy":"bill","key":"acme"}`))
	r.Header.Set("Content-Type", api.MediaJSON)
	w := httptest.NewRecorder()
	s.store.ServeHTTP(w, r)
	testutil.Contains(t, "the API's warning", w.Header().Get(api.HeaderWarning), "billed usage may still have changed")
}

func TestTheUsagePageLeadsToTheTokensFromBeforeANewBillingDay(t *testing.T) {
	s := newBillingSite(t, billedMonth)
	s.take("bill", "acme", 900)
	s.store.Advance(48 * time.Hour)
	s.visit("/ui/key?policy=bill&key=acme", "action=plan&plan=pro&starts_on=5")
	s.take("bill", "acme", 7)
	testutil.Equal(t, "the current window", s.billed("/ui/usage.csv?policy=bill"), 7)
	link := regexp.MustCompile(`(?s)change of billing day.*?href="(.*?)"`).FindStringSubmatch(s.visit("/ui/usage?policy=bill", ""))
	if link == nil {
		t.Fatal("the page doesn't say where the earlier tokens are")
	}
	testutil.Equal(t, "the download that the page offers", s.billed(html.UnescapeString(link[1])), 907)
}

func TestARefundWithoutEffectSaysThatTheBillIsUnchanged(t *testing.T) {
	const page, unchanged = "/ui/key?policy=bill&key=acme", "The billed usage didn't change."
	s := newBillingSite(t, billedMonth)
	wantInOrder(t, textOf(s.visit(page, "action=refund&cost=5")), "had none to get back. "+unchanged)
	s.visit(page, "action=access&access=allow")
	wantInOrder(t, textOf(s.visit(page, "action=refund&cost=5")), "enforcement is off. "+unchanged)

	withoutUsage := http.NewServeMux()
	withoutUsage.Handle("/", s.pages)
	withoutUsage.Handle("/v1/usage", http.NotFoundHandler())
	s.pages = dashboardOver(withoutUsage)
	text := textOf(s.visit(page, "action=refund&cost=5"))
	wantInOrder(t, text, "enforcement is off.")
	wantWithout(t, text, unchanged)
}

func TestALinkCannotPutTextIntoANotice(t *testing.T) {
	s := newBillingSite(t, billedMonth)
	for _, query := range []string{
		`done=refund&bill=[{"Limit":"call-us"}]`,
		`done=refund&bill=[{"Limit":"month","Unit":"call-us","From":5}]`,
		`done=call-us`, `typed_key=call-us`, `typed_key={acme}call-us`, `typed_tag=call-us`,
		`replaced={"kind":"call-us"}`, `replaced={"action":"call-us"}`, `replaced={"plan":"call-us"}`,
		`replaced={"kind":"boost","limits":[{"name":"month","stated":"call-us"}]}`,
		`replaced={"kind":"boost","limits":[{"name":"call-us","rate":1}]}`,
		`replaced={"kind":"boost","limits":[{"name":"month","unit":"call-us"}]}`,
		`replaced={"kind":"boost","limits":[{"name":"month","headroom":"call-us"}]}`,
	} {
		for _, page := range []string{"/ui/key?key=acme&policy=bill&", "/ui/customer?tag=acme&policy=bill&"} {
			if strings.Contains(textOf(s.visit(page+query, "")), "call-us") {
				t.Errorf("%s shows the link's text", page+query)
			}
		}
	}
}
