package dashboard_test

import (
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client/rltest"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/server/config"
)

// leadsTo sends a request that must redirect, and checks the page to which it leads.
func (f *fixture) leadsTo(request, form string, parts ...string) {
	f.t.Helper()
	resp, _ := f.send(request, form, "Cookie", f.login(rootToken))
	if resp.Header.Get("Location") == "" {
		f.t.Fatalf("%s with %q: got %s, want a redirect", request, form, resp.Status)
	}
	f.page(resp.Header.Get("Location"), parts...)
}

func TestSupportFindsWhyACustomerWasDenied(t *testing.T) {
	f := newFixture(t, 1, config.Config{})
	const network, address = "2001:db8::/64", "2001:db8::7"
	f.put("a-year", yearly)
	f.take("a-year", network, 1200)
	for range 5 {
		f.take("shop/api", network, 1)
	}
	f.leadsTo("GET /ui/key?key="+address, "", `so this page is about <bdi class="key">`+network, "2 denied")
	f.leadsTo("GET /ui/denials?key="+address, "", "<b>daily</b> had")
	f.leadsTo("GET /ui/search?contains="+address, "", "shop/api")
	f.leadsTo("GET /ui/usage?policy=a-year&search="+address, "", "1,200")
	f.page("/ui/key?exact=true&key="+address, "No record of this exact key")
	f.take("shop/api", address, 1)
	f.page("/ui/key?key="+address, "This page is about the address itself")

	target := "POST /ui/key?key=" + url.QueryEscape(network) + "&policy="
	f.leadsTo(target+"shop/api", "action=refund&cost=5&request_id=a", "Only a part was refunded")
	f.leadsTo(target+"shop/api", "action=refund&cost=5&request_id=b", "No tokens were refunded")
	f.leadsTo(target+"shop/api", "action=reset&confirmed=true", "were already full")
	f.leadsTo(target+"shop/api", "action=unblock", "is not blocked or paused")
	_, question := f.send(target+"a-year", "action=reset", "Cookie", f.login(rootToken))
	testutil.Contains(t, "the question", question, "1,200 calls more")

	// The next take would pass, but the denials still come first.
	page := f.page("/ui/key?key="+url.QueryEscape(network), "denied recently", "<b>2 denied</b> since")
	if strings.Index(page, "<b>daily</b> had") > strings.Index(page, `tag good">allowed`) {
		t.Error("the denials come after a policy that has allowed the key")
	}
}

func TestAKeysPageSaysWhenATakeCanSucceed(t *testing.T) {
	const limits = "limits: [{name: hour, rate: 1, per: 1h}, {name: shift, rate: 1, per: 8h}]"
	store := rltest.New(t, "name: api\nblock_for: 1m\n"+limits)
	s := &billingSite{&fixture{t: t, Client: store.Client()}, store, dashboardOfStore(store)}
	for _, key := range []string{"spent", "blocked", "blocked", "paused", "long"} {
		s.take("api", key, 1)
	}
	pauses := map[string]time.Duration{"paused": time.Minute, "idle": time.Minute, "long": 20 * time.Hour}
	for key, pause := range pauses {
		testutil.Must(t, s.Pause(t.Context(), "api", key, pause))
	}
	text := func(key string) string { return textOf(s.visit("/ui/key?key="+key, "")) }
	wantInOrder(t, text("spent"), "limit shift is used up. It would succeed in 8h")
	wantInOrder(t, text("blocked"), "blocked for another 1m", "limit shift is used up. A take would succeed in 8h")
	wantInOrder(t, text("paused"), "paused for another 1m", "limit shift is used up. A take would succeed in 8h")
	wantInOrder(t, text("long"), "A take would succeed in 20h")
	wantWithout(t, text("idle"), "used up")
}

func TestAResetSaysThatItEndsAPause(t *testing.T) {
	s := newBillingSite(t, billedMonth)
	testutil.Must(t, s.Pause(t.Context(), "bill", "acme", time.Hour))
	wantInOrder(t, textOf(s.visit(acmePage, "action=reset")), "Its pause ends.")
	wantInOrder(t, textOf(s.visit(acmePage, "action=reset&confirmed=true")), "the pause was lifted", "would be allowed")
	wantWithout(t, s.visit(acmePage, "action=reset"), "pause")
}

func TestTheIDOfAVoidedGrantAddsNoCredits(t *testing.T) {
	s := newBillingSite(t, billedMonth)
	const grant = "action=credit&id=a&amount=5"
	s.visit(acmePage, grant)
	s.visit(acmePage, "action=void&id=a")
	text := textOf(s.visit(acmePage, grant))
	wantInOrder(t, text, "nothing more was added", "Voided Left a never 5 0 0 5 0")
	wantWithout(t, text, "credits were added")
}

func TestABanSaysNothingAboutOtherPolicies(t *testing.T) {
	text := textOf(newBillingSite(t, billedMonth).visit("/ui/customer?tag=acme&policy=bill", "action=ban"))
	wantInOrder(t, text, "banned in bill. Customer acme")
}

func TestTheEmptyOverviewNamesAWholeCommand(t *testing.T) {
	f := newFixture(t, 1, config.Config{})
	_, page := f.send("GET /ui/", "", "Cookie", f.login(f.token(api.RoleRead, "empty")))
	testutil.Contains(t, "the page", page, "rlstore policy apply -f FILE")
}
