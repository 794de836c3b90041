//go:build check

package dashboard_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/server/config"
)

// browseAsWriter opens the overview in a new browser, and logs in with a token named "write".
func (f *fixture) browseAsWriter() *browser {
	b := newBrowser(f.t)
	b.open(f.nodes[0].HTTPURL())
	b.await("document.activeElement.name == 'token'")
	b.press(f.token(api.RoleWrite) + enter)
	b.awaitText("The cluster is healthy")
	b.await("document.querySelector('.chart canvas')")
	return b
}

func wantEmptyConsole(t *testing.T, b *browser) {
	t.Helper()
	if log := fmt.Sprint(b.do("/se/log", object{"type": "browser"})); log != "[]" {
		t.Errorf("the browser has logged %s", log)
	}
}

func TestSupportUnblocksACustomerWithTheKeyboard(t *testing.T) {
	f := newFixture(t, 3, config.Config{})
	b := f.browseAsWriter()
	b.press("/user:42" + enter)
	b.awaitText("would be denied, because the limit daily is used up")
	b.tabTo(".limits summary")
	b.press(enter + tab + "10" + enter)
	b.awaitText("The next take would be allowed")
	b.awaitText("daily: rate 10, for another")
	if d, err := f.Take(t.Context(), "shop/api", "user:42", 7); err != nil || !d.Allowed {
		t.Errorf("a take under the override returned %+v, %v; want it allowed", d, err)
	}
	for _, step := range []struct{ action, want string }{{"refund", "1 of 10 left"}, {"reset", "You can't undo this"}} {
		b.tabTo(".refund summary")
		b.press(enter)
		b.tabTo("[value=" + step.action + "]")
		b.press(enter)
		b.awaitText(step.want)
	}
	b.tabTo("[value=reset]")
	b.press(enter)
	b.awaitText("10 of 10 left")

	b.tabTo("[value=remove]")
	b.press(enter)
	b.awaitText("The boost was removed")

	for _, n := range f.nodes { // only one of them has the record
		b.open(n.HTTPURL() + "/ui/denials?key=user:42")
		b.awaitText("daily had 0 of 3 left\t2")
	}
	wantEmptyConsole(t, b)
}

func TestEveryPageFitsAPhone(t *testing.T) {
	f := newFixture(t, 3, config.Config{})
	_, err := f.PutOverride(t.Context(), "shop/api", someOverride, client.Force())
	testutil.Must(t, err)
	long := "{acme}" + strings.Repeat("w", 120)
	f.put("sale", forSale)
	f.override("sale", api.Override{Key: long, Plan: "pro"}, api.Override{Key: long[:90] + "*", Action: api.ActionBan, Reason: long})
	f.put("saas", saas)
	f.addAllLayers("saas", long)
	f.addAllLayers("saas", "{acme}*")
	f.follow("/ui/key?policy=sale&key="+long, "action=credit&amount=1000000&id="+long)
	f.allows("sale", long) // for the customer's denials
	b := f.browseAsWriter()
	b.resize(360, 700)
	for _, page := range pages {
		b.open(f.nodes[1].HTTPURL() + page)
		b.await("document.querySelector('section') && document.documentElement.scrollWidth <= 360")
	}
	for _, page := range []string{"/ui/key?key=" + long, "/ui/customer?tag=acme"} { // not even their cards scroll sideways
		b.open(f.nodes[1].HTTPURL() + page)
		b.awaitText("banned")
		b.await("[...document.querySelectorAll('html, section')].every(e => e.scrollWidth <= e.clientWidth)")
	}
	wantEmptyConsole(t, b)
}

func TestRevokingATokenLogsOutAnOpenPage(t *testing.T) {
	f := newFixture(t, 1, config.Config{})
	b := f.browseAsWriter()
	testutil.Must(t, f.RevokeToken(t.Context(), "write"))
	b.awaitText("Access token") // after the next refresh
}

func TestChartsTellShadowDenialsFromRealOnes(t *testing.T) {
	f := newFixture(t, 1, config.Config{})
	_, err := f.PutPolicyYAML(t.Context(), "trial", []byte("{limits: [{rate: 3, per: 24h}], enforcement: shadow}"))
	testutil.Must(t, err)
	for range 10 {
		_, err := f.Take(t.Context(), "trial", "user:42", 1)
		testutil.Must(t, err)
	}
	b := f.browseAsWriter()
	b.awaitText("0.0%\n70.0% in shadow")
	b.awaitText("Denied, last minute\n20.0%") // 4 of 20
	b.await(`charts[0].series.slice(1).map((s, i) => s.label + Math.round(step * charts[0].data[i+1].reduce((a, b) => a + b)))
		== "Takes/s20,Denials/s4,Shadow denials/s7"`)
	wantEmptyConsole(t, b)
}

func TestUsageIsSearchedAndDownloaded(t *testing.T) {
	f := newFixture(t, 1, config.Config{})
	f.putPlan(monthly, map[string]int64{"team:a": 200, "team:b": 1800, "=1+1": 1000})
	b := f.browseAsWriter()
	b.resize(800, 600)
	b.open(f.nodes[0].HTTPURL() + "/ui/policies/shop/plan")
	b.awaitText("2,000 per month, starting on day 17\nUsage is kept for the last 3 finished windows")
	b.eval("document.querySelector('a.button').click()")
	const keys = "[...document.querySelectorAll('td .key')].map(k => k.innerText) == "
	b.await(keys + "'team:b,=1+1,team:a' && !document.querySelector('[hx-trigger]')")
	b.awaitText("1,800\t90.0%")
	b.tabTo("[name=search]")
	b.press("team" + enter)
	b.await(keys + "'team:b,team:a'")
	b.tabTo("[name=above]")
	b.press("80" + enter)
	b.await(keys + "'team:b'")
	wantEmptyConsole(t, b)

	link := b.eval("document.querySelector('a[href*=csv]').getAttribute('href')").(string)
	resp, body := f.send("GET "+link, "", "Cookie", f.login(rootToken))
	testutil.Equal(t, "the file", resp.Header.Get("Content-Disposition"),
		"attachment; filename=usage-shop-plan-current.csv")
	testutil.Contains(t, "the file", body,
		"key,limit_name,used,limit,window_start,window_end\nteam:b,monthly,1800,2000,")
	testutil.Equal(t, "the lines in the file", strings.Count(body, "\n"), 2)
}

func TestTheChartsMarkANewLeaderAndKeepTheirPeriod(t *testing.T) {
	f := newFixture(t, 3, config.Config{})
	b := f.browseAsWriter()
	b.await("charts.length == 3 && charts[1].data[1].some(ms => ms > 0)")
	b.eval(`document.querySelector('a[href="?period=5m"]').click()`)
	b.await(`document.querySelector('h2 [aria-current]')?.innerText == "5 minutes"`)
	b.eval(`window.before = document.getElementById("traffic"); 0`)
	since := time.Now().Unix()
	testutil.Eventually(t, "shard 1 moves", func() bool {
		resp, _ := f.send("POST /v1/cluster/shards/1/transfer", "{}",
			"Content-Type", api.MediaJSON, "Authorization", "Bearer "+rootToken)
		return resp.StatusCode == http.StatusOK
	})
	b.await(fmt.Sprintf(`JSON.parse(document.getElementById("traffic").dataset.leaders)?.some(at => at >= %d)`, since))
	b.awaitText("Leader change")
	b.await(`!before.isConnected && document.querySelector('h2 [aria-current]').innerText == "5 minutes"`)
	wantEmptyConsole(t, b)
}

func TestTheChartsStayAccurateInAnIncident(t *testing.T) {
	t.Parallel()
	traffic := steadyTraffic()
	traffic.Gaps.Started["n2"] = beforeNoon(90)
	traffic.Gaps.Leaderless = []api.TimeSpan{{Start: beforeNoon(35), End: beforeNoon(10)}}
	traffic.Failed[17] = 200
	traffic.Failed[19] = 1
	traffic.Latency[22] = &api.Latency{P50US: 900, P99US: 4_200_000}
	site := httptest.NewServer(dashboardWith(traffic))
	t.Cleanup(site.Close)
	b := newBrowser(t)
	for _, width := range []int{1200, 360} {
		b.resize(width, 800)
		b.open(site.URL + "/ui/")
		b.await(`charts.length == 3 && charts[2].data[1].slice(16).join() == "0,40,,,,,0,0"`)
		// Count the painted pixels in a row of 12, just above the time axis or below the top, whichever has fewer.
		b.eval(`void (window.painted = (c, ago) => Math.min(...[6, c.bbox.height - 6].map(y => c.ctx
			.getImageData(c.valToPos(c.scales.x.max - ago, "x", true), c.bbox.top + y, 12, 1).data
			.filter((n, i) => i % 4 == 3 && n > 40).length)))`)
		b.await(`charts.every(c => painted(c, 22) == 12)`) // shaded
		b.await(`charts.every(c => painted(c, 105) == 0 && painted(c, 60) == 0)`)
		b.eval(`void (window.hatched = (c, ago) => c.ctx
			.getImageData(c.valToPos(c.scales.x.max - ago, "x", true), 4, 12, 1).data.some(n => n > 0))`)
		b.await(`charts.every(c => hatched(c, 105) && !hatched(c, 60))`) // above the data
		b.await(`charts[1].valToPos(0.8, "y") - charts[1].valToPos(3, "y") > 8`)
		b.await(`charts.every(c => c.axes[1]._splits.at(-1) >= Math.max(...c.data.slice(1).flat()))`)
		b.await(`charts.every(c => c.axes[0]._values.length >= 2)`)
	}
}

func TestATabThatCannotRefreshTurnsNeutralAndRecovers(t *testing.T) {
	t.Parallel()
	var isDown atomic.Bool
	node := dashboardOf(map[string]any{"/v1/cluster": clusterWithout(), "/v1/traffic": steadyTraffic()})
	site := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if isDown.Load() {
			panic(http.ErrAbortHandler)
		}
		node.ServeHTTP(w, r)
	}))
	t.Cleanup(site.Close)
	b := newBrowser(t)
	const headlines = `[...document.querySelectorAll("h1")].filter(h => h.checkVisibility()).map(h => h.innerText) == `
	b.open(site.URL + "/ui/?period=5m")
	b.await(headlines + `"The cluster is healthy"`)

	isDown.Store(true)
	b.await(headlines + `"The cluster's state is unknown"`)
	b.await(`/last updated \d+ seconds ago, and n1 can't refresh it/.test(document.body.innerText)`)
	b.await(`[...document.querySelectorAll("#stale a")].map(a => a.href) ==
		"http://n2.invalid/ui/?period=5m,http://n3.invalid/ui/?period=5m"`)
	b.eval("updatedAt -= 3 * 3600e3")
	b.awaitText("last updated 3 hours ago")

	isDown.Store(false)
	b.await(headlines + `"The cluster is healthy"`)
	isDown.Store(true)
	b.awaitText(" seconds ago") // since the recovery
}
