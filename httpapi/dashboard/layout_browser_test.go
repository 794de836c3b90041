//go:build check

package dashboard_test

import (
	"encoding/base64"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/server/config"
)

// saveScreenshot saves a picture of the window if the flag -screenshots is set.
func (b *browser) saveScreenshot(name string) {
	if *screenshots == "" {
		return
	}
	png, err := base64.StdEncoding.DecodeString(b.devTools("Page.captureScreenshot", object{}).(object)["data"].(string))
	testutil.Must(b.t, err)
	testutil.Must(b.t, os.WriteFile(filepath.Join(*screenshots, name+".png"), png, 0o644))
}

func TestALongPolicyNameLeavesRoomForKeysAndNumbers(t *testing.T) {
	f := newFixture(t, 1, config.Config{})
	const name = "payments_platform/checkout_sessions_api" // it has no hyphen at which to wrap
	f.put(name, "{limits: [{name: daily, rate: 2000, per: 24h}], mode: leased, enforcement: shadow}")
	for _, key := range []string{"{acme}customer:4711", "203.0.113.42"} {
		f.take(name, key, 2000)
		f.take(name, key, 1)
	}
	f.override(name, api.Override{Key: "{acme}scraper", Action: api.ActionBan})
	b := f.browseAsWriter()
	for i, page := range []string{
		"", "policies", "policies/" + name, "denials", "denials?policy=typo", "search?contains=acme",
		"usage?policy=" + name, "key?key=203.0.113.42", "customer?tag=acme",
	} {
		for _, width := range []int{1200, 360} {
			b.resize(width, 700)
			b.open(f.nodes[0].HTTPURL() + "/ui/" + page)
			b.resize(width, int(b.eval("document.documentElement.scrollHeight").(float64)))
			b.saveScreenshot(fmt.Sprintf("long-name-%d-%d", i, width))
			b.await(`[...document.querySelectorAll("html, section")].every(e => e.scrollWidth <= e.clientWidth)`)
			b.await(`[...document.querySelectorAll("td .key")].every(key => key.getClientRects().length <= 2)`)
			if page == "denials" {
				b.awaitText(name)
			}
		}
	}
}

func TestAnOutageAndAFailedRefreshAreVisibleAnywhereOnAPage(t *testing.T) {
	t.Parallel()
	var list api.PolicyList
	for i := range 100 {
		list.Policies = append(list.Policies, openPolicy(fmt.Sprint("p", i)))
	}
	var node atomic.Pointer[http.Handler] // nil while it is down
	showCluster := func(c api.Cluster) {
		node.Store(new(dashboardOf(map[string]any{"/v1/cluster": c, "/v1/traffic": steadyTraffic(), "/v1/policies": list})))
	}
	site := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		pages := node.Load()
		if pages == nil {
			panic(http.ErrAbortHandler)
		}
		(*pages).ServeHTTP(w, r)
	}))
	t.Cleanup(site.Close)
	b := newBrowser(t)
	for _, width := range []int{1200, 360} {
		showCluster(clusterWithout())
		b.resize(width, 700)
		b.open(site.URL + "/ui/policies")
		b.eval(`getSelection().selectAllChildren(document.querySelector("td a")), ` + refreshNow)
		b.awaitText("Updates are paused")
		showCluster(clusterWithout(1))
		b.eval(refreshNow)
		b.awaitText("failing open")

		node.Store(nil)
		b.eval("scrollTo(0, 2000), " + refreshNow)
		b.await(`scrollY >= 2000 && document.elementFromPoint(100, 30).closest("#stale")`)
		b.saveScreenshot(fmt.Sprint("stale-", width))
	}
}
