package dashboard_test

import (
	"html"
	"net/http"
	"net/url"
	"regexp"
	"testing"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/server/config"
)

func TestTheOverrideFormChangesOnlyWhatTheVisitorHasChanged(t *testing.T) {
	f := newFixture(t, 1, config.Config{})
	const page = "/ui/key?policy=metered&key=acme"
	f.put("metered", `{limits: [{name: burst, rate: 10, per: 1s}, {name: month, algorithm: fixed_window, rate: 100, per: month, keep: 3}],
  plans: {small: [], big: [{name: month, rate: 500, overage: true}]}}`)
	f.override("metered", api.Override{Key: "acme", Plan: "small"})
	_, body := f.send("GET "+page, "", "Cookie", f.login(rootToken))
	body = regexp.MustCompile(`(?s)class="override".*?</form>`).FindString(body)
	form := url.Values{"action": {"override"}}
	for _, field := range regexp.MustCompile(`name="([\w.]+)" value="(.*?)"`).FindAllStringSubmatch(body, -1) {
		form.Set(field[1], html.UnescapeString(field[2]))
	}
	refused := func(form string, status int, want string) {
		t.Helper()
		testutil.Contains(t, "the error", f.submit(page, form, status), want)
	}
	refused(form.Encode(), http.StatusBadRequest, "no values were changed")
	form.Set("rate.burst", "900")
	refused(form.Encode()+"&override_action=deny", http.StatusBadRequest, "numbers have no effect")
	refused(form.Encode()+"&burst.burst=1e3", http.StatusBadRequest, "not a whole number")

	f.override("metered", api.Override{Key: "acme", Plan: "big"}) // the page is now out of date
	f.follow(page, form.Encode())
	x, err := f.Explain(t.Context(), "metered", "acme", 1)
	testutil.Must(t, err)
	burst, month := x.Override.Limits[0], x.Override.Limits[1]
	if burst.Rate != 900 || month.Rate != 500 || !month.Overage || x.Override.Then == nil {
		t.Errorf("the override is %+v", x.Override)
	}
}
