package dashboard_test

import (
	"net/url"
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
