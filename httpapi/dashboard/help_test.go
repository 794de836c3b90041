package dashboard_test

import (
	"net/url"
	"strings"
	"testing"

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
	f.leadsTo("GET /ui/key?key="+address, "", "so this page is about that", "2 denied")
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
