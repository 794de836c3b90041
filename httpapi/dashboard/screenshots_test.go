//go:build check

package dashboard_test

import (
	"flag"
	"fmt"
	"math"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/server/config"
	"github.com/rlstore/rlstore/server/servertest"
)

var screenshots = flag.String("screenshots", "", "`directory` for pictures of all pages")

func TestScreenshots(t *testing.T) {
	if *screenshots == "" {
		t.Skip("make screenshots runs this")
	}
	node := servertest.Start(t, 3, config.Config{})[0]
	c := servertest.Client(t, node)
	policies := []struct {
		name, key string
		weight    float64
		doc       string
	}{
		{"plan/free", "user:", 20,
			"limits: [{name: burst, rate: 50, per: 1s}, {name: daily, algorithm: fixed_window, rate: 2000, per: 24h}]"},
		{"plan/pro", "team:", 70,
			"limits: [{name: monthly, algorithm: fixed_window, rate: 25000, per: month, starts_on: 17, keep: 12}]"},
		{"login", "203.0.113.", 1, "{limits: [{rate: 20, per: 1m}], block_for: [15m, 1h]}"},
		{"search", "user:", 15, "{limits: [{rate: 20, per: 1s}], enforcement: shadow}"},
		{"webhooks", "team:", 6, "limits: [{algorithm: fixed_window, rate: 1000, per: 1m, keep: 12}]"},
	}
	for _, p := range policies {
		_, err := c.PutPolicyYAML(t.Context(), p.name, []byte(p.doc))
		testutil.Must(t, err)
	}
	b := newBrowser(t) // before the traffic, or the charts would end in a drop
	keys, tick := rand.NewZipf(rand.New(rand.NewPCG(1, 1)), 1.2, 1.5, 200), time.Tick(100*time.Millisecond)
	for i := range 1200 {
		<-tick
		var takes []client.Request
		for _, p := range policies {
			for range int(p.weight * (1.3 + .25*math.Sin(float64(i)/110) + .1*math.Sin(float64(i)/27))) {
				takes = append(takes, client.Request{Policy: p.name, Key: fmt.Sprint(p.key, (42+keys.Uint64()*37)%251)})
			}
		}
		_, err := c.TakeBatch(t.Context(), takes)
		testutil.Must(t, err)
	}
	r, err := c.Reserve(t.Context(), "plan/pro", "{hooli}", 100)
	testutil.Must(t, err)
	_, err = r.Commit(t.Context(), 31_250)
	testutil.Must(t, err)
	_, err = c.Take(t.Context(), "search", "{hooli}gavin", 1)
	testutil.Must(t, err)
	addBannedCustomer(t, c)
	f := &fixture{t: t, Client: c}
	for _, s := range []struct {
		name, page, scheme string
		width              int
	}{
		{"dashboard-light", "", "light", 1200}, {"dashboard-dark", "", "dark", 1200}, {"phone", "", "dark", 390},
		{"key", "key?key=user:42", "light", 1200}, {"policy", "policies/plan/free", "light", 1200},
		{"cluster", "cluster", "dark", 1200}, {"denials", "denials", "light", 1200},
		{"usage", "usage?policy=plan/pro", "light", 1200}, {"usage-phone", "usage?policy=plan/pro", "dark", 390},
		{"history", "key?key=team:42", "dark", 1200}, {"policies", "policies", "dark", 1200},
		{"policy-shadow", "policies/search", "dark", 1200}, {"policy-keep", "policies/plan/pro", "light", 1200},
		{"search", "key?key=hooli", "light", 1200}, {"debt", "key?key={hooli}", "light", 1200},
		{"reset", "key?key={hooli}", "light", 1200}, {"blocked", "key?key=203.0.113.42", "dark", 390},
		{"ban", "key?key={acme}&policy=api", "light", 1200}, {"ban-phone", "key?key={acme}ci:7&policy=api", "dark", 390},
		{"customer", "customer?tag=acme", "light", 1200}, {"customer-phone", "customer?tag=acme", "dark", 390},
		{"layers", "key?key=globex&policy=saas", "light", 1200},
		{"layers-phone", "key?key=globex&policy=saas", "dark", 390},
		{"unseen", "key?key=nobody&policy=plan/pro", "light", 1200},
	} {
		if s.name == "layers" { // late, so that the manual's pictures lack this policy
			f.put("saas", saas)
			f.addAllLayers("saas", "globex")
		}
		b.resize(s.width, 860)
		b.devTools("Emulation.setEmulatedMedia",
			object{"features": []object{{"name": "prefers-color-scheme", "value": s.scheme}}})
		b.open(node.HTTPURL() + "/ui/" + s.page)
		isLong := s.page == "" || strings.HasPrefix(s.name, "ban") || strings.HasPrefix(s.name, "layers")
		if isLong { // the tables and the timeline are at the end
			b.resize(s.width, int(b.eval("document.documentElement.scrollHeight").(float64)))
		} else {
			b.eval("document.querySelector('summary')?.click()")
		}
		if s.name == "reset" {
			b.eval("document.querySelector('[value=reset]').click()")
			b.awaitText("Cancel")
			b.resize(s.width, 420)
		}
		b.saveScreenshot(s.name)
	}
}

// addBannedCustomer adds keys with the tag acme, which have plans, trials and bans.
func addBannedCustomer(t *testing.T, c *client.Client) {
	f := &fixture{t: t, Client: c}
	f.put("api", `{limits: [{name: month, algorithm: fixed_window, rate: 10000, per: month, keep: 12, unit: calls}],
  plans: {pro: [{name: month, rate: 250000}], scale: [{name: month, rate: 2000000}]}}`)
	for key, banned := range map[string]string{"{acme}": "{acme}", "{acme}ci:7": "{acme}ci:*"} {
		f.override("api", api.Override{Key: key, Plan: "pro", StartsOn: 17, Reason: "subscription created"},
			api.Override{Key: key, Plan: "scale", TTL: 14 * day, Reason: "trial for their launch"})
		f.take("api", key, 846_200)
		f.override("api", api.Override{Key: banned, Action: api.ActionBan, TTL: 30 * day, Reason: "chargeback, ticket 4711"})
		for range 4 {
			f.take("api", key, 1)
		}
	}
}
