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
	h.mustPut(t, "counts", "limits: [{rate: 3, per: 8760h}]")
	h.mustPut(t, "watches", "{limits: [{rate: 3, per: 8760h}], enforcement: shadow}")
	h.mustPut(t, "queues", "limits: [{algorithm: concurrency, max: 9}]")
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
		"counted":     {"counts,", rateAndQuota, "[200 200 200 429]"},
		"in-shadow":   {"watches,", rateAndQuota, byItself},
		"only-queued": {"queues,", rateAndQuota, byItself},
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

func testADenyOfAllUnlistedKeysStopsOnlyBannedPreflights(t *testing.T, h home) {
	h.mustPut(t, "members", "limits: ["+quota+"]")
	for _, o := range []api.Override{{Key: "*", Action: api.ActionDeny}, {Network: "192.0.2.2", Action: api.ActionBan}} {
		_, err := h.admin.PutOverride(t.Context(), "members", o, client.Force())
		testutil.Must(t, err)
	}
	p := startProxied(t, h.url, proxy.Config{Policies: []string{"members"}, Trust: []string{"127.0.0.1"}}, showRequest)
	testutil.Equal(t, "from a customer's browser", p.preflights(t, "192.0.2.1", 1), "[200]")
	testutil.Equal(t, "from a banned address", p.preflights(t, "192.0.2.2", 1), "[429]")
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
}
