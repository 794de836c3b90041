package dashboard_test

import (
	"encoding/json"
	"fmt"
	"html"
	"net/http"
	"net/http/httptest"
	"net/url"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

// flakySite is a dashboard whose store can lose the response to a change, and is then down.
type flakySite struct {
	*billingSite
	losesNext, isDown bool
}

func newFlakySite(t *testing.T) *flakySite {
	s := &flakySite{billingSite: newBillingSite(t, billedMonth)}
	fail := func(w http.ResponseWriter, code api.Code) {
		p := api.NewProblem(code, "the shard has no leader")
		w.WriteHeader(p.Status)
		json.NewEncoder(w).Encode(p)
	}
	s.pages = dashboardOver(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch path := r.URL.Path; {
		case path == "/v1/top" || path == "/v1/denials":
			fmt.Fprint(w, "{}")
		case s.isDown && path != "/v1/cluster":
			fail(w, api.NoLeader)
		case s.losesNext && r.Method == http.MethodPost && path != "/v1/explain":
			s.store.ServeHTTP(httptest.NewRecorder(), r)
			s.losesNext, s.isDown = false, true
			fail(w, api.OutcomeUnknown)
		default:
			s.store.ServeHTTP(w, r)
		}
	}))
	s.take("bill", "acme", 100)
	return s
}

// fail submits a form that must fail. It returns the page's text, and the form that the page would send again.
func (s *flakySite) fail(path string, form url.Values) (text string, again url.Values) {
	s.t.Helper()
	r := httptest.NewRequest(http.MethodPost, "http://localhost"+path, strings.NewReader(form.Encode()))
	r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	w := httptest.NewRecorder()
	s.pages.ServeHTTP(w, r)
	testutil.Between(s.t, "the status", w.Code, 400, 599)
	wantWithout(s.t, w.Body.String(), "hx-get")
	again = url.Values{}
	hidden := regexp.MustCompile(`"hidden" name="(.*?)" value="(.*?)"`)
	for _, m := range hidden.FindAllStringSubmatch(w.Body.String(), -1) {
		again.Add(m[1], html.UnescapeString(m[2]))
	}
	return textOf(w.Body.String()), again
}

const acmePage = "/ui/key?policy=bill&key=acme"

func TestAFormWithAnUnknownOutcomeAppliesOnce(t *testing.T) {
	for _, tt := range []struct{ action, field, message, state string }{
		{"refund", "cost", "applied once", "70 used"},
		{"credit", "amount", "nothing more was added", "with 30 in credits"},
	} {
		s := newFlakySite(t)
		form := formOf(s.visit(acmePage, ""), tt.action)
		form.Set(tt.field, "30")
		s.losesNext = true
		for range 2 { // the second attempt isn't applied, but the first was
			var text string
			text, form = s.fail(acmePage, form)
			wantInOrder(t, text, "may or may not have been saved", "acme in bill", " 30 ", "Send again")
		}
		s.isDown = false
		wantInOrder(t, textOf(s.visit(acmePage, form.Encode())), tt.message, tt.state)
	}
}

func TestARefundIsNotRepeatedBlindlyAfterItsIDHasExpired(t *testing.T) {
	s := newFlakySite(t)
	form := formOf(s.visit(acmePage, ""), "refund")
	form.Set("unknown_since", fmt.Sprint(time.Now().Add(-5*time.Minute).Unix()))
	text, _ := s.fail(acmePage, form)
	wantInOrder(t, text, "check the key's usage", "100 used")
	wantInOrder(t, textOf(s.visit(acmePage, form.Encode()+confirmed)), "99 used")
}

func TestAFormInAnOutageSaysThatNothingWasSaved(t *testing.T) {
	for _, page := range []string{acmePage, "/ui/customer?policy=bill&tag=acme"} {
		s := newFlakySite(t)
		s.isDown = true
		text, form := s.fail(page, url.Values{"action": {"ban"}, "reason": {`"<fraud>"`}})
		wantInOrder(t, text, "no leader", "Nothing was saved", `Reason "<fraud>"`)
		s.isDown = false
		wantInOrder(t, textOf(s.visit(page, form.Encode())), "banned in bill", `"<fraud>"`)
	}
}

func TestSupportIsLedToABanAndADenyHasNoEnd(t *testing.T) {
	s := newFlakySite(t)
	page := s.visit("/ui/key?policy=bill&key={acme}k1", "")
	testutil.Equal(t, "the end of a deny", formOf(page, "access").Get("expires"), "")
	wantInOrder(t, textOf(page), "Billing suspends with a deny, which any plan lifts", "ban all keys with its tag")
	text, _ := s.fail("/ui/key?policy=bill&key={acme}*", url.Values{"action": {"access"}, "access": {"deny"}})
	wantInOrder(t, text, "to suspend a customer, ban it on the customer's page")
	wantInOrder(t, textOf(s.visit("/ui/customer?tag=acme&policy=bill", "")), "no billing event lifts a ban")
}
