package edge_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/server/edge/proxy"
)

const (
	quota = "{name: quota, algorithm: fixed_window, rate: 1, per: month, keep: 1}"
	twice = "{name: twice, rate: 2, per: 8760h}"
)

// preflights returns the statuses of n preflights from an address.
func (p proxied) preflights(t *testing.T, address string, n int) string {
	var statuses []int
	for range n {
		res := p.send(t, "OPTIONS /", "Access-Control-Request-Method: PUT", "X-Forwarded-For: "+address)
		statuses = append(statuses, res.status)
	}
	return fmt.Sprint(statuses)
}

func testPreflightsObeyABilledPolicyForFree(t *testing.T, h home) {
	h.mustPut(t, "also-billed", "limits: ["+quota+"]")
	const (
		rateAndQuota = "limits: [" + twice + ", " + quota + "]"
		window       = "{name: window, algorithm: fixed_window, rate: 2, per: month}"
		pool         = "{name: pool, algorithm: fixed_window, rate: 2, per: month}"
		credits      = "{name: paid, algorithm: fixed_window, rate: 0, per: month, credits: true}"
		permits      = "{name: open, algorithm: concurrency, max: 9}"
		byItself     = "[200 200 429 429]"
	)
	for name, c := range map[string]struct{ earlier, doc, want string }{
		"rate":        {"", rateAndQuota, byItself},
		"leased":      {"", rateAndQuota + ", mode: leased", byItself},
		"window":      {"", "limits: [" + window + ", " + quota + "]", byItself},
		"credits":     {"", "limits: [" + twice + ", " + credits + "]", byItself},
		"permits":     {"", "limits: [" + twice + ", " + permits + ", " + quota + "]", byItself},
		"pool":        {"", "limits: [" + quota + "], pool: [" + pool + "]", byItself},
		"anonymous":   {"", "limits: [" + quota + "], anonymous: {limits: [" + window + "]}", byItself},
		"both-billed": {"", rateAndQuota + ", anonymous: {limits: [" + window + ", " + quota + "]}", byItself},
		"only-quota":  {"", "limits: [" + quota + "]", "[200 200 200 200]"},
		"two-billed":  {"also-billed,", rateAndQuota, byItself},
	} {
		t.Run(name, func(t *testing.T) {
			name = "preflight-" + name
			h.mustPut(t, name, "{"+c.doc+", check: {key: [secret:X-Api-Key, address]}}")
			config := proxy.Config{Policies: []string{c.earlier + name}, Trust: []string{"127.0.0.1"}}
			p := startProxied(t, h.url, config, showRequest)
			testutil.Equal(t, "the statuses", p.preflights(t, "192.0.2.1", 4), c.want)

			_, err := h.admin.PutOverride(t.Context(), name, api.Override{Network: "192.0.2.2", Action: api.ActionBan})
			testutil.Must(t, err)
			testutil.Equal(t, "from a banned address", p.preflights(t, "192.0.2.2", 1), "[429]")
			if strings.Contains(c.doc, "anonymous") {
				name = api.Anonymous(name)
			}
			usage, err := h.admin.Usage(t.Context(), api.UsageQuery{Policy: name})
			testutil.Must(t, err)
			for _, row := range usage.Usage {
				if row.LimitName == "quota" || row.LimitName == "paid" {
					t.Errorf("a preflight was billed: %+v", row)
				}
			}
		})
	}
}

func testAnUnbilledPolicyDecidesPreflightsAlone(t *testing.T, h home) {
	const unlimited = "[200 200 200 200]"
	h.mustPut(t, "counts", "limits: [{rate: 3, per: 8760h}]")
	h.mustPut(t, "counts-last", "limits: [{rate: 3, per: 8760h}]")
	h.mustPut(t, "exempts", "limits: [{rate: 3, per: 8760h}]")
	h.mustPut(t, "watches", "{limits: [{rate: 3, per: 8760h}], enforcement: shadow}")
	h.mustPut(t, "queues", "limits: [{algorithm: concurrency, max: 9}]")
	h.mustPut(t, "tiered", "{limits: ["+twice+", "+quota+"], check: {key: [secret:X-Api-Key, address]}}")
	for name, o := range map[string]api.Override{
		"exempts": {Network: "192.0.2.0/24", Action: api.ActionAllow},
		"tiered":  {Network: "198.51.100.0/24", Action: api.ActionDeny},
	} {
		_, err := h.admin.PutOverride(t.Context(), name, o)
		testutil.Must(t, err)
	}
	for route, want := range map[string]string{
		"counts,tiered": "[200 200 200 429]", "tiered,counts-last": "[200 200 200 429]",
		"exempts,tiered": unlimited, "watches,tiered": unlimited, "queues,tiered": unlimited,
	} {
		p := startProxied(t, h.url, proxy.Config{Policies: []string{route}, Trust: []string{"127.0.0.1"}}, showRequest)
		testutil.Equal(t, route, p.preflights(t, "192.0.2.1", 4), want)
		testutil.Equal(t, route+" from a denied network", p.preflights(t, "198.51.100.1", 1), "[200]")
		testutil.Equal(t, "its request without a key", p.send(t, "GET /", "X-Forwarded-For: 198.51.100.1").status, 429)
	}
	testutil.Equal(t, "the bill", h.bill(t, "tiered"), 0)
}

func testPreflightsSkipAPolicyThatDeniesAllUnlistedKeys(t *testing.T, h home) {
	for name, c := range map[string]struct {
		deny api.Override
		want string
	}{
		"members":   {api.Override{Key: "*", Action: api.ActionDeny}, "[200]"},
		"no-clouds": {api.Override{Network: "192.0.2.0/24", Action: api.ActionDeny}, "[429]"},
	} {
		h.mustPut(t, name, "limits: ["+quota+"]")
		_, err := h.admin.PutOverride(t.Context(), name, c.deny, client.Force())
		testutil.Must(t, err)
		p := startProxied(t, h.url, proxy.Config{Policies: []string{name}, Trust: []string{"127.0.0.1"}}, showRequest)
		testutil.Equal(t, name, p.preflights(t, "192.0.2.1", 1), c.want)
	}
}

func testPreflightsFollowAnEditOfWhatIsBilled(t *testing.T, h home) {
	const window = "{name: window, algorithm: fixed_window, rate: 9, per: month"
	h.mustPut(t, "rebilled", "limits: ["+window+"}, "+quota+"]")
	p := startProxied(t, h.url, proxy.Config{Policies: []string{"rebilled"}, Trust: []string{"127.0.0.1"}}, showRequest)
	testutil.Equal(t, "before the edit", p.preflights(t, "192.0.2.1", 1), "[200]")
	h.mustPut(t, "rebilled", "limits: ["+window+", keep: 1}, "+quota+"]")
	before := h.bill(t, "rebilled")
	testutil.Equal(t, "after the edit", p.preflights(t, "192.0.2.2", 2), "[200 200]")
	testutil.Equal(t, "the bill", h.bill(t, "rebilled"), before)

	renamed := strings.Replace(quota, "quota", "allowance", 1)
	_, err := h.admin.PutPolicyYAML(t.Context(), "rebilled", []byte("limits: ["+renamed+"]"), client.Force())
	testutil.Must(t, err)
	testutil.Equal(t, "after a rename", p.preflights(t, "192.0.2.3", 2), "[200 200]")
}
