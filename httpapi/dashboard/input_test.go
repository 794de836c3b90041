package dashboard_test

import (
	"fmt"
	"html"
	"net/url"
	"regexp"
	"strings"
	"testing"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/internal/util/keyhash"
	"github.com/rlstore/rlstore/server/config"
)

func TestPagesActOnWhatTheVisitorMeant(t *testing.T) {
	shared := newFixture(t, 1, config.Config{})
	shared.put("saas", saas)
	shared.put("speed", `{limits: [{rate: 10, per: 1s}], plans: {pro: [{rate: 100}]}}`)
	for name, check := range map[string]func(*testing.T, *fixture){
		"pasted key":  checkPastedTextFindsItsKey,
		"payment":     checkAPastedPaymentIsCreditedOnce,
		"customer":    checkACustomerIsFoundByItsTag,
		"idle":        checkAnIdleCustomerHasAFormInEachPolicy,
		"IPv6 caller": checkTheBanOfAnAddressStopsItsCaller,
		"raw key":     checkTheRefusalOfARawKeyNamesItsHash,
		"typo":        checkAnUnknownCustomerGetsAWarning,
		"redirect":    checkARedirectNamesWhatWasTyped,
		"raw address": checkTheBanOfAnAddressStopsTakesWithThatKey,
		"spelling":    checkTheBanOfAnyAddressSpellingStopsItsCaller,
	} {
		t.Run(name, func(t *testing.T) { check(t, &fixture{t, shared.Client, shared.nodes}) })
	}
}

// find enters text in the search box. It returns the address and the text of the page where that ends.
func (f *fixture) find(text string) (path, page string) {
	f.t.Helper()
	cookie := f.login(rootToken)
	resp, body := f.send("POST /ui/find", "key="+url.QueryEscape(text), "Cookie", cookie)
	for i := 0; i < 5 && resp.Header.Get("Location") != ""; i++ {
		path = resp.Header.Get("Location")
		resp, body = f.send("GET "+path, "", "Cookie", cookie)
	}
	return path, textOf(body)
}

func checkPastedTextFindsItsKey(t *testing.T, f *fixture) {
	for _, text := range []string{"user:42 ", " user:42", "user:42\t", "\u200euser:42\u00a0", "User:42 "} {
		_, page := f.find(text)
		wantInOrder(t, page, "Key user:42 ", "would be denied")
	}
	f.page("/ui/usage?policy=shop/api&limit_name=Daily+&search=user:42+", "1 of 1 rows")
	f.page("/ui/search?policy=Shop/API+&contains=%E2%80%8Buser:42", "user:42</a>")

	f.take("saas", "padded ", 1)
	_, page := f.find("padded ")
	wantInOrder(t, page, "Changes here don't affect padded.", "Key padded␣")
	for _, list := range []string{"/ui/usage?policy=saas", "/ui/search?contains=padded"} {
		f.page(list, "padded␣")
	}
}

func checkAPastedPaymentIsCreditedOnce(t *testing.T, f *fixture) {
	const page = "/ui/key?policy=saas&key=payer"
	resp, _ := f.send("POST /v1/credits", `{"policy":"saas","key":"payer","id":"pay_0 ","amount":1}`,
		"Content-Type", api.MediaJSON, "Authorization", "Bearer "+rootToken)
	testutil.Equal(t, "the API has added credits", resp.StatusCode < 300, true)
	for _, tt := range []struct{ form, want string }{
		{"id=pay_0+&amount=1", "already had the grant"},
		{"id=pay_1&amount=100.0", "The credits were added."},
		{"id=pay_1+&amount=100", "already had the grant"},
		{"id=+pay_2&amount=1e3", "The credits were added."},
		{"id=pay_2&amount=1000", "already had the grant"},
	} {
		wantInOrder(t, f.follow(page, "action=credit&"+tt.form), tt.want, "pay_0␣")
	}
	wallet, err := f.Credits(t.Context(), "saas", "payer")
	testutil.Must(t, err)
	testutil.Equal(t, "the balance", wallet.Balance, 1101)
}

func checkACustomerIsFoundByItsTag(t *testing.T, f *fixture) {
	f.override("saas", api.Override{Key: "{acme}*", Plan: "pro"}, api.Override{Key: "{evil}*", Action: api.ActionBan})
	f.take("saas", "{busy}k1", 1)
	for text, tag := range map[string]string{
		"acme": "acme", "Acme": "acme", "{acme}": "acme", "{acme}*": "acme", "ACME ": "acme", "evil": "evil", "Busy": "busy",
	} {
		path, _ := f.find(text)
		path, _, _ = strings.Cut(path, "&")
		testutil.Equal(t, "the page for "+text, path, "/ui/customer?tag="+tag)
	}
	f.leadsTo("GET /ui/customer?tag=Acme+", "", "<b>pro</b>")
	f.page("/ui/search?contains=cme", "{acme}*")
	f.take("shop/api", "acme", 1)
	f.page("/ui/key?key=acme", "/ui/customer?tag=acme")
}

func checkAnIdleCustomerHasAFormInEachPolicy(t *testing.T, f *fixture) {
	f.take("saas", "{idle}", 1)
	f.take("saas", "sleepy", 1)
	for _, page := range []string{"/ui/customer?tag=idle", "/ui/key?key=sleepy"} {
		testutil.Equal(t, "the plan forms of "+page, strings.Count(f.page(page), "Save plan"), 2)
	}
}

func checkTheBanOfAnAddressStopsItsCaller(t *testing.T, f *fixture) {
	const page, caller = "/ui/key?policy=speed&exact=true&key=2001:db8::7", "2001:db8::/64"
	f.page(page, "Ban the network "+caller)
	wantInOrder(t, f.follow(page, "action=ban&reason=abuse"), "The network was banned", "in the network "+caller)
	testutil.Equal(t, "the caller's take", f.allows("speed", caller), false)
	f.follow(page, formOf(f.page(page), "lift").Encode())
	testutil.Equal(t, "the caller's take after the ban", f.allows("speed", caller), true)
}

func checkTheRefusalOfARawKeyNamesItsHash(t *testing.T, f *fixture) {
	f.put("hashed", `{check: {key: ["secret:X-Api-Key"]}, limits: [`+billedMonth+`]}`)
	for _, form := range []string{"credit&id=a&amount=1", "ban&reason=leak", "reset&confirmed=true", "unblock"} {
		_, body := f.send("POST /ui/key?policy=hashed&key=sk_x", "action="+form, "Cookie", f.login(rootToken))
		wantInOrder(t, textOf(body), "use its hash, "+keyhash.Of("sk_x")+".")
		wantWithout(t, textOf(body), "--secret")
	}
}

func checkAnUnknownCustomerGetsAWarning(t *testing.T, f *fixture) {
	const warning = "No record of this customer"
	wantInOrder(t, textOf(f.page("/ui/customer?tag=initec")), warning, "Save plan")
	f.override("saas", api.Override{Key: "{initech}*", Plan: "pro"})
	f.take("saas", "{hooli}k1", 1)
	for _, tag := range []string{"initech", "hooli"} {
		wantWithout(t, f.page("/ui/customer?tag="+tag), warning)
	}
}

// open follows a page's redirects, and returns the last page.
func (f *fixture) open(path string) string {
	f.t.Helper()
	for range 5 {
		resp, body := f.send("GET "+path, "", "Cookie", f.login(rootToken))
		if path = resp.Header.Get("Location"); path == "" {
			return body
		}
	}
	f.t.Fatal("too many redirects to " + path)
	return ""
}

// exactPage follows the link in the notice about a redirect.
func (f *fixture) exactPage(page string) string {
	f.t.Helper()
	link := regexp.MustCompile(`href="([^"]*exact=true[^"]*)"`).FindStringSubmatch(page)
	if link == nil {
		f.t.Fatalf("there is no link to the exact text in:\n%s", page)
	}
	return f.page(html.UnescapeString(link[1]))
}

func checkARedirectNamesWhatWasTyped(t *testing.T, f *fixture) {
	f.override("saas", api.Override{Key: "{wayne}*", Plan: "pro"})
	for _, tt := range []struct{ path, typed, shown, exact string }{
		{"customer?tag=Wayne", "tag Wayne", "customer wayne", "Customer Wayne"},
		{"customer?policy=saas&tag=wayne+", "tag wayne␣", "customer wayne", "Customer wayne␣"},
		{"key?key=wayne", "key wayne", "customer wayne", "Key wayne"},
		{"key?key=WAYNE+", "key WAYNE␣", "customer wayne", "Key WAYNE␣"},
		{"key?key={Wayne}*", "key {Wayne}*", "customer wayne", "Key {Wayne}*"},
		{"key?key=user:42+", "key user:42␣", "key user:42", "Key user:42␣"},
		{"key?key=+User:42", "key ␣User:42", "key user:42", "Key ␣User:42"},
	} {
		page := f.open("/ui/" + tt.path)
		wantInOrder(t, textOf(page), "You entered the "+tt.typed+", but this page shows the "+tt.shown+".")
		testutil.Equal(t, "the notices for "+tt.path, strings.Count(page, "You entered"), 1)
		exact := textOf(f.exactPage(page))
		wantInOrder(t, exact, tt.exact+" ")
		wantWithout(t, exact, "You entered")
	}
}

func checkTheBanOfAnAddressStopsTakesWithThatKey(t *testing.T, f *fixture) {
	const key = "2001:db8:1::7"
	f.take("saas", key, 1)
	wantInOrder(t, f.follow("/ui/key?policy=saas&key="+key, "action=ban&reason=abuse"), "The key is banned")
	testutil.Equal(t, "a take with the whole address", f.allows("saas", key), false)
}

func checkTheBanOfAnyAddressSpellingStopsItsCaller(t *testing.T, f *fixture) {
	for key, caller := range map[string]string{
		"::ffff:192.0.2.1": "192.0.2.1", "::ffff:c000:202": "192.0.2.2", "192.0.2.3/32": "192.0.2.3",
		"2001:DB8:2:0::/64": "2001:db8:2::/64", "192.0.2.4": "192.0.2.4", "2001:db8:3::/64": "2001:db8:3::/64",
	} {
		page := "/ui/key?policy=speed&exact=true&key=" + key
		testutil.Equal(t, "the form bans "+key+" alone", strings.Contains(f.page(page), "Ban this key"), key == caller)
		f.follow(page, "action=ban&reason=abuse")
		testutil.Equal(t, "a take for "+key, f.allows("speed", key), false)
		testutil.Equal(t, "a take for "+caller, f.allows("speed", caller), false)
		f.follow(page, formOf(f.page(page), "lift").Encode())
		testutil.Equal(t, "a take after the ban of "+key, f.allows("speed", caller), true)
	}
}

func TestPagesShowFewIdlePolicies(t *testing.T) {
	f := newFixture(t, 1, config.Config{})
	for i := range 12 {
		f.put(fmt.Sprintf("p%02d", i), withPlans)
	}
	f.take("p11", "{acme}", 1)
	f.take("p11", "solo", 1)
	for _, path := range []string{"/ui/customer?tag=acme", "/ui/key?key=solo"} {
		page := f.page(path)
		testutil.Equal(t, "the plan forms of "+path, strings.Count(page, "Save plan"), 1+5)
		wantInOrder(t, page, "also have plans", path+"&policy=p05", path+"&policy=p10")
		f.page(path+"&policy=p10", `action="`+path+"&policy=p10")
	}
}

func TestACustomersOwnPoliciesComeFirst(t *testing.T) {
	f := newFixture(t, 1, config.Config{})
	for i := range 8 {
		f.put(fmt.Sprint("a", i), `{limits: [{name: day, rate: 1, per: 24h}], plans: {other: [{name: day, rate: 2}]}}`)
	}
	f.put("idle", withPlans)
	f.put("used", withPlans)
	f.take("used", "{acme}", 1)
	wantInOrder(t, textOf(f.page("/ui/customer?tag=acme")), "All keys in used", "All keys in idle", "All keys in a0")
}

func TestTheCustomerPageReachesUncheckedPolicies(t *testing.T) {
	s := newBillingSite(t, billedMonth)
	for i := range 201 {
		s.put(fmt.Sprintf("p%03d", i), withPlans)
	}
	wantInOrder(t, s.visit("/ui/customer?tag=acme", ""), `<form action="/ui/customer"`, "Look in another policy")
	wantInOrder(t, s.visit("/ui/customer?tag=acme&policy=p200", ""), `action="/ui/customer?tag=acme&policy=p200`)
}
