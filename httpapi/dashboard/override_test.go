package dashboard_test

import (
	"strings"
	"testing"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/server/config"
)

func TestLayersAreShownWrittenAndRemoved(t *testing.T) {
	shared := newFixture(t, 1, config.Config{})
	shared.put("saas", saas)
	for name, check := range map[string]func(*testing.T, *fixture){
		"shown":   checkEachLayerShowsItsEndAndItsContribution,
		"removed": checkEachButtonRemovesOnlyItsLayer,
		"stale":   checkAStalePageCancelsNothing,
		"wider":   checkWiderLayersHaveNoButtons,
		"written": checkTheLimitsFormWritesOnlyWhatWasEntered,
		"closed":  checkASuspensionKeepsAClosedLimit,
	} {
		t.Run(name, func(t *testing.T) { check(t, &fixture{t, shared.Client, shared.nodes}) })
	}
}

// addAllLayers gives a target each kind of layer, in a policy with the limits and plans of saas.
func (f *fixture) addAllLayers(policy, key string) {
	f.t.Helper()
	change := func(name string, rate int64) []api.Limit { return []api.Limit{{Name: name, Rate: rate}} }
	f.override(policy,
		api.Override{Key: key, Plan: "pro", TTL: 20 * day, Then: &api.Override{Plan: "max"}},
		api.Override{Key: key, Limits: change("burst", 800), Reason: "<i>signed"},
		api.Override{Key: key, Plan: "max", TTL: 14 * day},
		api.Override{Key: key, Limits: change("burst", 9000), TTL: 3 * day},
		api.Override{Key: key, Limits: change("month", 2500), TTL: 7 * day, Reason: "launch week"},
		api.Override{Key: key, Action: api.ActionDeny, Reason: "unpaid invoice"},
	)
}

// kinds lists the kinds of a key's layers in saas, from the top down.
func (f *fixture) kinds(key string) string {
	f.t.Helper()
	x, err := f.Explain(f.t.Context(), "saas", key, 1)
	testutil.Must(f.t, err)
	var kinds []string
	for _, l := range x.Layers {
		kinds = append(kinds, l.Override.Kind)
	}
	return strings.Join(kinds, " ")
}

// removalForm returns the form of the first button that removes a kind or an action.
func removalForm(page, layer string) string {
	i := strings.Index(page, `name="layer" value="`+layer+`"`)
	return formOf(page[strings.LastIndex(page[:i], "<form"):], "remove").Encode()
}

func checkEachLayerShowsItsEndAndItsContribution(t *testing.T, f *fixture) {
	for key, page := range map[string]string{
		"shown": "/ui/key?policy=saas&key=shown", "{shown}*": "/ui/customer?policy=saas&tag=shown",
	} {
		f.addAllLayers("saas", key)
		wantInOrder(t, textOf(f.page(page, "&lt;i&gt;signed")),
			"Deny All takes", "with no end date", "Remove deny",
			"Boost month: rate 2,500", "for another 7d", "Sets month to 2,500 per calendar month", "Remove every boost",
			"Boost burst: rate 9,000", "for another 3d", "Sets burst to 9,000 per hour",
			"Trial max", "for another 14d", "Sets burst to 5,000 per hour", "Remove trial",
			"Contract burst: rate 800", "until the plan changes", "Changes no limit now", "Remove contract",
			"Plan pro", "for another 20d", "No effect now", "Remove plan… This cancels everything",
			"Plan max", "Follows when the plan above ends", "9,000 per hour")
		testutil.Equal(t, "the buttons for plans", strings.Count(f.page(page), "Remove plan"), 1)
		_, forReader := f.send("GET "+page, "", "Cookie", f.login(f.token(api.RoleRead)))
		wantWithout(t, forReader, `value="remove"`)
		testutil.Must(t, f.RevokeToken(t.Context(), string(api.RoleRead)))
	}
	wantInOrder(t, textOf(f.page("/ui/key?key=shown")), "Timeline", "the trial of plan max was set", "plan pro was set",
		"plan max was scheduled")
	wantInOrder(t, textOf(f.page("/ui/policies/saas")), "shown all takes denied never",
		"shown boost (month: rate 2,500) 7d", "shown trial of plan max 14d", "shown contract (burst: rate 800) with")
}

func checkEachButtonRemovesOnlyItsLayer(t *testing.T, f *fixture) {
	const page = "/ui/key?policy=saas&key=removed"
	for layer, want := range map[string]string{
		"deny":     "boost boost trial contract plan plan",
		"boost":    "action trial contract plan plan",
		"trial":    "action boost boost contract plan plan",
		"contract": "action boost boost trial plan plan",
		"plan":     "",
	} {
		f.addAllLayers("saas", "removed")
		text := f.follow(page, removalForm(f.page(page), layer)+confirmed)
		wantInOrder(t, text, "The "+layer+" was removed", "Timeline", "the "+layer, "was removed")
		testutil.Equal(t, "the layers without "+layer, f.kinds("removed"), want)
	}
}

func checkAStalePageCancelsNothing(t *testing.T, f *fixture) {
	const page = "/ui/key?policy=saas&key=stale"
	f.override("saas", api.Override{Key: "stale", Plan: "pro"})
	form := removalForm(f.page(page), "plan")
	for _, other := range []string{"layer=boost", "layer=ban", "layer="} {
		wantInOrder(t, f.follow(page, strings.Replace(form, "layer=plan", other, 1)), "already been removed", "Plan pro")
	}
	f.override("saas", api.Override{Key: "stale", Plan: "max"})
	wantInOrder(t, f.follow(page, form), "nothing was removed", "Plan max")
}

func checkWiderLayersHaveNoButtons(t *testing.T, f *fixture) {
	const customer, key = "/ui/customer?policy=saas&tag=wider", "/ui/key?policy=saas&key={wider}k1"
	f.follow(customer, "action=plan&plan=pro")
	wantInOrder(t, f.follow(customer, "action=limits&rate.month=3000"), "The contract was saved")
	text := f.follow(key, "action=limits&rate.burst=700&until=renewal")
	wantInOrder(t, text, "The boost was saved", "Remove boost", "Contract month: rate 3,000 for all keys", "Plan pro")
	wantWithout(t, text, "Remove contract", "Remove plan")
	wantInOrder(t, textOf(f.page(customer)), "Keys with this tag", "boost (burst: rate 700) for",
		"contract (month: rate 3,000)", "plan pro")
}

func checkTheLimitsFormWritesOnlyWhatWasEntered(t *testing.T, f *fixture) {
	const page = "/ui/key?policy=saas&key=written"
	f.override("saas", api.Override{Key: "written", Plan: "max"})
	form := formOf(f.page(page), "limits")
	form.Set("rate.burst", "900")
	f.override("saas", api.Override{Key: "written", Plan: "pro"}) // the page is now out of date
	wantInOrder(t, f.follow(page, form.Encode()), "The boost was saved", "Boost burst: rate 900, for another")

	form.Set("expires", "") // a boost's number can become permanent
	wantInOrder(t, f.follow(page, form.Encode()), "The contract was saved", "Contract burst: rate 900, until")
	x, err := f.Explain(t.Context(), "saas", "written", 1)
	testutil.Must(t, err)
	testutil.Equal(t, "the plan's quota", x.Terms[1].Rate, 1000)
	testutil.Equal(t, "the layers", f.kinds("written"), "boost contract plan")
}

func checkASuspensionKeepsAClosedLimit(t *testing.T, f *fixture) {
	const page = "/ui/key?policy=saas&key=closed"
	wantInOrder(t, f.follow(page, "action=limits&rate.burst=0"), "The limit burst is closed", "Contract burst: rate 0")
	wantInOrder(t, f.follow(page, "action=access&access=deny"), "The deny was saved", "denies every take", "0 per hour")
	f.follow(page, removalForm(f.page(page), "deny"))
	testutil.Equal(t, "the layers", f.kinds("closed"), "contract")
}
