package dashboard_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/client/rltest"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/server/config"
)

// newSeveralKeys returns a cluster that limits each API key and its customer. {acme}k2 has made one request.
func newSeveralKeys(t *testing.T) *fixture {
	f := newFixture(t, 1, config.Config{})
	f.put("per-key", `{limits: [{name: day, rate: 60, per: 24h}], plans: {pro: [{name: day, rate: 600}]}}`)
	f.put("per-customer", `{plans: {pro: [{name: month, rate: 40}]},
  limits: [{name: month, algorithm: fixed_window, rate: 12, per: month, keep: 3, credits: true}]}`)
	f.take("per-key", "{acme}k2", 1)
	f.take("per-customer", "{acme}", 1)
	return f
}

func TestATagsPlanAddsNoCardToAKeysPage(t *testing.T) {
	f := newSeveralKeys(t)
	f.override("per-key", api.Override{Key: "{acme}*", Plan: "pro"})
	f.override("per-customer", api.Override{Key: "{acme}*", Plan: "pro"})
	card := func(policy string) string { return `<h2><span><a href="/ui/policies/` + policy }
	wantWithout(t, f.page("/ui/key?key={acme}k2", card("per-key")), card("per-customer"))
	wantWithout(t, f.page("/ui/key?key={acme}", card("per-customer")), card("per-key"))
	wantInOrder(t, f.page("/ui/key?key={acme}&policy=per-key"), card("per-key"), card("per-customer"))

	f.submit("/ui/customer?tag=acme&policy=per-key", "action=ban", http.StatusSeeOther)
	testutil.Contains(t, "the page of a new key", textOf(f.page("/ui/key?key={acme}k3")), "The key is banned")
}

func TestAKeysPageSaysThatItsCustomerWouldBeDenied(t *testing.T) {
	f := newSeveralKeys(t)
	f.put("prepaid", `limits: [{name: month, algorithm: fixed_window, rate: 0, per: month, credits: true}]`)
	const page, notice = "/ui/key?key={acme}k2&policy=per-key", "The customer's key"
	wantWithout(t, f.page(page), notice)

	f.take("per-customer", "{acme}", 11)
	body := f.page(page, `href="/ui/key?key=%7bacme%7d&policy=per-customer"`)
	wantInOrder(t, textOf(body), notice+" {acme} would be denied in per-customer", "would be allowed")
	wantWithout(t, f.page("/ui/key?key={acme}"), notice)
}

func TestPinningAPlanNeedsConfirmationAndShowsOnTheCustomersPage(t *testing.T) {
	f := newSeveralKeys(t)
	const page, customer = "/ui/key?key={acme}&policy=per-customer", "/ui/customer?tag=acme&policy=per-customer"
	const pin, notice = "action=plan&plan=pro&starts_on=17", "own override"
	f.override("per-customer", api.Override{Key: "{acme}*", Plan: "pro"})
	wantWithout(t, f.page(customer), notice)
	testutil.Contains(t, "the question", f.submit(page, pin, http.StatusConflict), "already comes from a prefix")

	f.follow(page, pin+"&force=true")
	text := f.follow(customer, formOf(f.page(customer), "remove").Encode()+confirmed)
	wantInOrder(t, text, "All keys in per-customer", "limits apply by default", notice+": {acme}.", "All keys in per-key")
}

func TestThePlanFormWarnsOfALockoutAndLeadsToCredits(t *testing.T) {
	f := newSeveralKeys(t)
	const warning, link = "locked out", `&policy=per-customer">add credits`
	f.page("/ui/customer?tag=acme", warning, `href="/ui/key?key=%7bacme%7d`+link)
	wantWithout(t, f.page("/ui/key?key={acme}k2"), warning)

	f.take("per-customer", "{globex}k1", 1) // credits for {globex} would have no effect
	wantWithout(t, f.page("/ui/customer?tag=globex", warning, "add credits"), link)
}

func TestTheCustomerPageAcceptsATagInBraces(t *testing.T) {
	f := newSeveralKeys(t)
	wantInOrder(t, textOf(f.page("/ui/customer?tag={acme}")), "All keys in per-key", "{acme}k2")
}

func TestConfirmingTheDashboardsQuestionDoesNotForceTheAPI(t *testing.T) {
	store := rltest.New(t, saas)
	testutil.Must(t, store.Client().SetTagPlan(t.Context(), "saas", "acme", "pro", 0))
	pages := dashboardOver(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch {
		case r.Method == http.MethodPut && r.URL.Query().Get("force") != "true":
			w.WriteHeader(http.StatusConflict)
			json.NewEncoder(w).Encode(api.Refuse("the API objects"))
		case slices.Contains([]string{"/v1/top", "/v1/denials", "/v1/traffic"}, r.URL.Path):
			fmt.Fprint(w, "{}")
		default:
			store.ServeHTTP(w, r)
		}
	}))
	submit := func(force string) *httptest.ResponseRecorder {
		form := strings.NewReader("action=plan&plan=pro&force=" + force)
		r := httptest.NewRequest(http.MethodPost, "http://localhost/ui/key?key={acme}&policy=saas", form)
		r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
		w := httptest.NewRecorder()
		pages.ServeHTTP(w, r)
		return w
	}
	button := regexp.MustCompile(`name="force" value="(\w+)"`)
	force := ""
	for _, want := range []string{"already comes from a prefix", "The API objects"} {
		body := submit(force).Body.String()
		if !strings.Contains(body, want) {
			t.Fatalf("with force=%s, the page lacks %q:\n%s", force, want, textOf(body))
		}
		buttons := button.FindAllStringSubmatch(body, -1) // in the banner and in the form
		force = buttons[0][1]
		for _, other := range buttons {
			testutil.Equal(t, "another value of force", other[1], force)
		}
	}
	testutil.Equal(t, "the status after both confirmations", submit(force).Code, http.StatusSeeOther)
}

func TestTheSearchLeadsFromAKeyWithoutARecordToItsDeniedCustomer(t *testing.T) {
	f := newSeveralKeys(t)
	f.take("per-customer", "{wayne}", 12)
	d, err := f.Take(t.Context(), "per-key", "{wayne}sk_live", 1, client.Also("per-customer", "{wayne}"))
	testutil.Must(t, err)
	testutil.Equal(t, "the take is allowed", d.Allowed, false)
	for _, text := range []string{"{wayne}sk_live", " {Wayne}sk_live "} {
		path, page := f.find(text)
		testutil.Equal(t, "the page", path, "/ui/customer?from=key&tag=wayne")
		wantInOrder(t, page, "shows its customer", "denied in per-customer", "month is used up", "would succeed in")
		wantWithout(t, page, "sk_live")
	}
	testutil.Equal(t, "the files have the key", filesContain(t, filepath.Dir(t.TempDir()), "{Wayne}sk"), false)

	f.follow("/ui/key?policy=per-customer&key={prepaid}", "action=credit&id=a&amount=5")
	for text, want := range map[string]string{
		"{acme}k9": "/ui/customer?from=key&tag=acme", "{prepaid}k1": "/ui/customer?from=key&tag=prepaid",
		"{acme}k2": "/ui/key?key=%7Bacme%7Dk2", "{unknown}k1": "", "sk{wayne}": "",
	} {
		path, _ := f.find(text)
		testutil.Equal(t, "the page for "+text, path, want)
	}
}
