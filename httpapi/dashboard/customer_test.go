package dashboard_test

import (
	"context"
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
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/client/rltest"
	"github.com/rlstore/rlstore/httpapi/dashboard"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/limiter/guard"
	"github.com/rlstore/rlstore/server/config"
)

const saas = `{name: saas, limits: [{name: burst, rate: 10, per: 1h},
  {name: month, algorithm: fixed_window, rate: 100, per: month, keep: 3, credits: true}],
  plans: {pro: [{name: burst, rate: 500}, {name: month, rate: 1000}], max: [{name: burst, rate: 5000}]}}`

func TestCustomersAndForms(t *testing.T) {
	shared := newFixture(t, 1, config.Config{})
	shared.put("saas", saas)
	for name, check := range map[string]func(*testing.T, *fixture){
		"customer": checkSupportChangesAllKeysOfACustomer,
		"denials":  checkACustomersDenialsAreFound,
		"coverage": checkOnlyCoveredKeysArePromisedATagsPlan,
		"quota":    checkTheAdviceForAQuotaFitsItsForm,
		"remove":   checkASecondClickRemovesNothingMore,
		"advice":   checkAFormKeepsItsInputAndSaysWhatToDo,
	} {
		t.Run(name, func(t *testing.T) { check(t, &fixture{t, shared.Client, shared.nodes}) })
	}
}

// confirmed is what the button beneath one of the dashboard's questions adds to a form.
const confirmed = "&force=dashboard"

// formOf returns the fields of the form that has a button for this action, as a browser would send them unchanged.
func formOf(page, action string) url.Values {
	before, _, _ := strings.Cut(page, `name="action" value="`+action+`"`)
	before = before[strings.LastIndex(before, "<form"):]
	form := url.Values{"action": {action}}
	for _, m := range regexp.MustCompile(`<input ([^>]*)name="([\w.]+)"(?:[^>]* value="(.*?)")?`).FindAllStringSubmatch(before, -1) {
		if !strings.Contains(m[1], "checkbox") {
			form.Set(m[2], html.UnescapeString(m[3]))
		}
	}
	return form
}

func checkSupportChangesAllKeysOfACustomer(t *testing.T, f *fixture) {
	const page = "/ui/customer?tag=acme&policy=saas"
	planOf := func(key string) string {
		x, err := f.Explain(t.Context(), "saas", key, 1)
		testutil.Must(t, err)
		return x.Plan
	}
	f.page("/ui/customer?tag=acme", "Set a plan, limits or a ban in", "policy=saas")
	wantInOrder(t, f.follow(page, "action=plan&plan=pro"), "The plan was saved", "Plan pro")
	testutil.Equal(t, "the plans", planOf("{acme}")+planOf("{acme}k1")+planOf("{acme2}"), "propro")
	f.page("/ui/policies/saas", "{acme}*")

	wantInOrder(t, f.follow(page, "action=ban&reason=fraud"),
		"keys were banned in saas.", "Lift ban", "Change the ban")
	testutil.Equal(t, "a take during the ban", f.allows("saas", "{acme}k1"), false)
	f.follow(page, formOf(f.page(page), "lift").Encode())
	testutil.Equal(t, "a take after the ban", f.allows("saas", "{acme}k1"), true)

	removal := formOf(f.page(page), "remove").Encode()
	_, question := f.send("POST "+page, removal, "Cookie", f.login(rootToken))
	wantInOrder(t, textOf(question), "This removes the plan in saas", "Make the change anyway Cancel")
	testutil.Equal(t, "the plan before the confirmation", planOf("{acme}k1"), "pro")
	f.follow(page, removal+confirmed)
	testutil.Equal(t, "the plan after its removal", planOf("{acme}k1"), "")
	f.submit("/ui/customer?tag=a*&policy=saas", "action=ban", http.StatusBadRequest)
}

func checkACustomersDenialsAreFound(t *testing.T, f *fixture) {
	for _, key := range []string{"{hooli}k1", "{hooli}k1", "{hooli2}k1", "{hooli2}k1"} {
		f.take("saas", key, 10)
	}
	for _, page := range []string{"/ui/customer?tag=hooli", "/ui/denials?tag=hooli"} {
		wantWithout(t, f.page(page, "{hooli}k1", "<b>burst</b> had"), "hooli2")
	}
	for _, page := range []string{"/ui/key?key={hooli}&policy=saas", "/ui/denials?key={hooli}"} {
		f.page(page, "for exactly this key", "/ui/denials?tag=hooli")
	}
}

func checkOnlyCoveredKeysArePromisedATagsPlan(t *testing.T, f *fixture) {
	const warning, link = "don't cover", "To change all keys"
	f.take("saas", "{wayne}k1", 1)
	wantWithout(t, textOf(f.page("/ui/customer?tag=wayne")), warning)
	f.page("/ui/key?policy=saas&key={wayne}k1", link)

	f.take("saas", "user:{wayne}:7", 1)
	wantInOrder(t, textOf(f.page("/ui/customer?tag=wayne")), warning, "user:{wayne}:7", "All keys in")
	wantWithout(t, f.page("/ui/key?policy=saas&key=user:{wayne}:7"), link)
	wantWithout(t, f.page("/ui/key?policy=saas&key={a*}k1"), link, "/ui/denials?tag=")
}

func checkTheAdviceForAQuotaFitsItsForm(t *testing.T, f *fixture) {
	f.put("unbilled", `{name: unbilled, limits: [{name: month, algorithm: fixed_window, rate: 100, per: month}]}`)
	for policy, want := range map[string]string{
		"saas":     "choose to end with the billing period",
		"unbilled": "enter the period's last day and make the change anyway",
	} {
		page := "/ui/key?key=busy&policy=" + policy
		form := formOf(f.page(page), "limits")
		form.Set("rate.month", "2000")
		_, body := f.send("POST "+page, form.Encode(), "Cookie", f.login(rootToken))
		wantInOrder(t, textOf(body), want)
	}
}

func checkASecondClickRemovesNothingMore(t *testing.T, f *fixture) {
	const page = "/ui/key?key=twice&policy=saas"
	f.override("saas", api.Override{Key: "twice", Plan: "pro"}, api.Override{Key: "twice", Action: "deny", TTL: day})
	form := formOf(f.page(page), "remove").Encode()
	wantInOrder(t, f.follow(page, form), "The deny was removed", "Plan pro")
	wantInOrder(t, f.follow(page, form), "already been removed", "Plan pro")
}

func checkAFormKeepsItsInputAndSaysWhatToDo(t *testing.T, f *fixture) {
	f.override("saas", api.Override{Key: "paying", Plan: "pro"}, api.Override{Key: "trial", Plan: "pro", TTL: 14 * day},
		api.Override{Key: "{paying}*", Plan: "pro"}, api.Override{Key: "debtor", Action: api.ActionDeny})
	nextWeek := time.Now().UTC().AddDate(0, 0, 7).Format(time.DateOnly)
	for _, tt := range []struct {
		key, action, input string
		field, want        string // the error follows that field, or the button
		canForce           bool
	}{
		{"paying", "limits", "rate.burst=9000000000000000", "rate.burst", "", false},
		{"paying", "limits", "rate.month=2000", "rate.month", "use Add credits instead", true},
		{"paying", "limits", "burst.burst=1.5", "burst.burst", "not a whole number", false},
		{"paying", "limits", "", "", "enter a number", false},
		{"debtor", "limits", "rate.burst=901", "", "would have no effect", true},
		{"{paying}", "limits", "rate.burst=902&expires=", "", "{paying}* already has plan pro", true},
		{"paying", "access", "access=deny&expires=2001-01-01", "expires", "today or later", false},
		{"{paying}k1", "plan", "plan=pro", "plan", "already comes from a prefix", true},
		{"paying", "plan", "plan=pro&starts_on=32", "starts_on", "", false},
		{"paying", "plan", "plan=pro&expires=2999-01-01", "expires", "", false},
		{"trial", "plan", "plan=max&expires=" + nextWeek + "&until=renewal", "expires", "not both", false},
		{"paying", "ban", "duration=soon", "duration", "is not a duration", false},
		{"paying", "credit", "amount=-5", "amount", "", false},
		{"paying", "credit", "amount=1.000", "amount", "thousands or decimals", false},
		{"paying", "credit", "amount=1e30", "amount", "too large", false},
		{"2001:db8::1", "access", "access=deny", "", "use the network 2001:db8::/64", true},
	} {
		page := "/ui/key?policy=saas&key=" + url.QueryEscape(tt.key)
		form := formOf(f.page(page), tt.action)
		input, _ := url.ParseQuery(tt.input + `&reason="><i>`)
		for name := range input {
			form[name] = input[name]
		}
		_, body := f.send("POST "+page, form.Encode(), "Cookie", f.login(rootToken))
		open := regexp.MustCompile(`(?s)<details[^>]* open>.*?</form>`).FindString(body)
		before, message, found := strings.Cut(open, `<p class="notice bad error"`)
		message, _, _ = strings.Cut(html.UnescapeString(message), "</p>")
		last := before[strings.LastIndex(before, ` name="`)+1:]
		isAtButton := tt.field == "" && strings.Contains(before, "<button")
		if !found || !isAtButton && !strings.HasPrefix(last, `name="`+tt.field+`"`) {
			t.Fatalf("after %s, there is no error beside %q in:\n%s", tt.input, tt.field, open)
		}
		testutil.Contains(t, "the error", message, tt.want)
		wantWithout(t, message, "merge", "--", "force", "limits[")
		testutil.Equal(t, "the offer to proceed after "+tt.input, strings.Contains(open, `name="force"`), tt.canForce)
		for name, values := range formOf(open, tt.action) {
			testutil.Equal(t, name+" after "+tt.input, values[0], form.Get(name))
		}
	}

	const page = "/ui/key?policy=saas&key=paying"
	form := formOf(f.page(page), "limits")
	form.Set("rate.month", "2000")
	wantInOrder(t, f.follow(page, form.Encode()+"&until=renewal"), "2,000 per calendar month", "Plan pro")
	wantInOrder(t, textOf(f.page("/ui/policies/saas")), "the boost (month: rate 2,000) for paying was set")
}

// dashboardOver returns a dashboard for an API that needs no tokens. Its key search finds nothing.
func dashboardOver(routes http.Handler) http.Handler {
	search := func(context.Context, []string, string, string, func(string, string)) error { return nil }
	return dashboard.Wrap(routes, search, guard.New(withoutAuth{}, nil), 0)
}

// dashboardOfStore returns a dashboard for a store, which records no activity.
func dashboardOfStore(store *rltest.Store) http.Handler {
	routes := http.NewServeMux()
	routes.Handle("/", store)
	for _, activity := range []string{"/v1/top", "/v1/denials", "/v1/traffic"} {
		routes.HandleFunc(activity, func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, "{}") })
	}
	return dashboardOver(routes)
}

// startLastMonth returns a store whose time is a week before this month, and a function that reads its pages.
func startLastMonth(t *testing.T) (store *rltest.Store, text func(path string) string) {
	now := time.Now().UTC()
	store = rltest.New(t, saas, rltest.At(time.Date(now.Year(), now.Month(), -6, 0, 0, 0, 0, time.UTC)))
	pages := dashboardOfStore(store)
	return store, func(path string) string {
		w := httptest.NewRecorder()
		pages.ServeHTTP(w, httptest.NewRequest(http.MethodGet, "http://localhost"+path, nil))
		testutil.Equal(t, "the status of "+path, w.Code, http.StatusOK)
		return textOf(w.Body.String())
	}
}

func TestPagesFollowAMonthsRollover(t *testing.T) {
	store, text := startLastMonth(t)
	f := &fixture{t: t, Client: store.Client()}
	f.override("saas", api.Override{Key: "{acme}", Plan: "max"})
	f.take("saas", "{acme}", 100)
	const key, usage, customer = "/ui/key?key={acme}&policy=saas", "/ui/usage?policy=saas&limit_name=month", "/ui/customer?tag=acme"
	wantInOrder(t, text(key), "the limit month is used up", "100 used")
	wantInOrder(t, text(customer), "saas denied", "month 100 of 100 used")

	store.Advance(7 * 24 * time.Hour)
	f.take("saas", "{acme}", 7)
	wantInOrder(t, text(key), "The next take would be allowed", "7 used, 93 left")
	wantInOrder(t, text(customer), "month 7 of 100 used")
	wantInOrder(t, text(usage), "{acme} month", " 7 100 7.0%", "1 of 1 rows")
	wantInOrder(t, text(usage+"&window=previous"), "{acme} month", " 100 100 100.0%", "1 of 1 rows")
}

func TestPagesFollowAnOverridesExpiry(t *testing.T) {
	store, text := startLastMonth(t)
	f := &fixture{t: t, Client: store.Client()}
	testutil.Must(t, f.SetTagPlan(t.Context(), "saas", "acme", "max", 0))
	raise := api.Override{Key: "{acme}k1", Limits: []api.Limit{{Name: "month", Rate: 200}}}
	_, err := f.PutOverride(t.Context(), "saas", raise, client.ExpiresIn(24*time.Hour))
	testutil.Must(t, err)
	f.take("saas", "{acme}k1", 150)
	const key, policy = "/ui/key?key={acme}k1&policy=saas", "/ui/policies/saas"
	wantInOrder(t, text(key), "would be allowed", "200 per calendar month", "Remove boost", "will end")
	wantInOrder(t, text(policy), "the boost (month: rate 200) for {acme}k1 was set")

	store.Advance(25 * time.Hour)
	wantInOrder(t, text(key), "the limit month is used up", "Plan max for all keys", "150 used")
	wantWithout(t, text(key), "Remove boost", "will end")
	wantInOrder(t, text(key), "the boost (month: rate 200) was set")
	wantInOrder(t, text(policy), "an override or a ban expired", "the boost (month: rate 200) for {acme}k1 was set")
}
