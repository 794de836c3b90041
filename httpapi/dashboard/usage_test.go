package dashboard_test

import (
	"net/http"
	"strings"
	"testing"

	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/server/config"
)

// putPlan creates the policy shop/plan, and charges some keys.
func (f *fixture) putPlan(doc string, costs map[string]int64) {
	_, err := f.PutPolicyYAML(f.t.Context(), "shop/plan", []byte(doc))
	testutil.Must(f.t, err)
	for key, cost := range costs {
		_, err := f.Take(f.t.Context(), "shop/plan", key, cost)
		testutil.Must(f.t, err)
	}
}

const monthly = "limits: [{name: monthly, algorithm: fixed_window, rate: 2000, per: month, starts_on: 17, keep: 3}]"

func TestUsagePages(t *testing.T) {
	shared := newFixture(t, 1, config.Config{})
	for name, check := range map[string]func(*testing.T, *fixture){
		"a window that is not kept": checkAWindowThatIsNotKeptIsAnError,
		"overflow":                  checkOverflowIsExplained,
		"past windows":              checkAKeysPageShowsItsPastWindows,
		"the override form":         checkTheOverrideFormKeepsTheBillingDayAndInheritsKeep,
	} {
		t.Run(name, func(t *testing.T) {
			defer func() { testutil.Must(t, shared.DeletePolicy(t.Context(), "shop/plan", client.Force())) }()
			check(t, &fixture{t, shared.Client, shared.nodes})
		})
	}
}

func checkAWindowThatIsNotKeptIsAnError(t *testing.T, f *fixture) {
	f.putPlan(monthly, nil)
	for _, page := range []string{"/ui/usage", "/ui/usage.csv"} {
		resp, body := f.send("GET "+page+"?policy=shop/plan&window=current&date=2001-01-01", "",
			"Cookie", f.login(rootToken))
		testutil.Equal(t, page, resp.StatusCode, http.StatusBadRequest)
		testutil.Equal(t, page, resp.Header.Get("Content-Disposition"), "")
		testutil.Contains(t, page, body, "<!doctype html>", "keep")
		if strings.Contains(body, "No matching key") || strings.Contains(body, "Download") {
			t.Errorf("%s looks like an empty list:\n%s", page, body)
		}
	}
}

func checkOverflowIsExplained(t *testing.T, f *fixture) {
	costs := map[string]int64{}
	for i := range 50 {
		costs[planName(i)] = 1
	}
	f.putPlan("max_keys: 1\n"+monthly, costs)
	_, body := f.send("GET /ui/usage?policy=shop/plan&prefix=nobody", "", "Cookie", f.login(rootToken))
	testutil.Contains(t, "the page", body, ">overflow</span>", "can't be traced to a key")
}

func checkAKeysPageShowsItsPastWindows(t *testing.T, f *fixture) {
	f.putPlan("limits: [{name: short, algorithm: fixed_window, rate: 50, per: 1s, keep: 1000}]",
		map[string]int64{"team:a": 37})
	cookie := f.login(rootToken)
	_, body := f.send("GET /ui/key?key=user:42", "", "Cookie", cookie)
	testutil.Contains(t, "the page", body, "3 used, 0 of 3 left")
	testutil.Eventually(t, "the window to end", func() bool {
		_, body = f.send("GET /ui/key?key=team:a", "", "Cookie", cookie)
		return strings.Contains(body, "50 of 50 left")
	})
	testutil.Contains(t, "the page", body, "UTC: 37 of 50</title>", `y="26.000%"`)
}

func checkTheOverrideFormKeepsTheBillingDayAndInheritsKeep(t *testing.T, f *fixture) {
	f.putPlan(monthly, nil)
	const page = "/ui/key?policy=shop/plan&key=team:a"
	f.page(page, `name="starts_on.monthly" value="" placeholder="now 17"`)
	wantInOrder(t, f.follow(page, "action=limits&starts_on.monthly=5"), "Contract monthly: starts on day 5, with no end",
		"2,000 per month, starting on day 5")
}
