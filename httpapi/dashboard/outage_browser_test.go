//go:build check

package dashboard_test

import (
	"context"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/cluster-test/process"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/server"
	"github.com/rlstore/rlstore/server/config"
	"github.com/rlstore/rlstore/server/servertest"
)

// refreshNow saves the wait for a page's next refresh. It does nothing on a page that doesn't refresh.
const refreshNow = `document.dispatchEvent(new Event("visibilitychange"))`

// startRestartable starts three nodes. stop and restart apply to n2 and n3.
func startRestartable(t *testing.T) (f *fixture, stop, restart func()) {
	var configs []config.Config
	var join []string
	for i := range 3 {
		configs = append(configs, config.Config{
			NodeID: fmt.Sprint("n", i+1), DataDir: t.TempDir(), HTTPAddr: process.FreeAddr(),
			RaftAddr: process.FreeAddr(), Join: join, BootstrapExpect: 3, Shards: 1,
			Logger: slog.New(slog.DiscardHandler),
		})
		join = append(join, configs[i].RaftAddr)
	}
	run := func(configs ...config.Config) (first *server.Server, stop func()) {
		ctx, cancel := context.WithCancel(t.Context())
		var running sync.WaitGroup
		stop = func() { cancel(); running.Wait() }
		t.Cleanup(stop)
		for _, cfg := range configs {
			node, err := server.New(cfg)
			testutil.Must(t, err)
			running.Go(func() { _ = node.Run(ctx) })
			if first == nil {
				first = node
			}
		}
		return first, stop
	}
	n1, _ := run(configs[0])
	_, stop = run(configs[1:]...)
	f = &fixture{t: t, nodes: []*server.Server{n1}}
	testutil.Eventually(t, "the cluster forms", func() bool {
		_, page := f.send("GET /ui/", "")
		return strings.Contains(page, "is healthy")
	})
	f.Client = servertest.Client(t, n1)
	return f, stop, func() { run(configs[1:]...) }
}

// openWindow opens a page in a new window. It returns a function that switches back to that window.
func (b *browser) openWindow(url string) (activate func()) {
	handle := b.do("/window/new", object{"type": "window"}).(object)["handle"]
	activate = func() { b.do("/window", object{"handle": handle}) }
	activate()
	b.open(url)
	return activate
}

func TestOpenPagesFollowAnOutageAndItsEnd(t *testing.T) {
	t.Parallel()
	b := newBrowser(t)
	f, stop, restart := startRestartable(t)
	f.put("open", "{limits: [{rate: 5, per: 24h}], on_unavailable: open}")
	f.put("brief", "{limits: [{rate: 5, per: 24h}], on_unavailable: open, on_unavailable_for: 1s}")
	f.take("open", "ann", 1)
	ui := f.nodes[0].HTTPURL() + "/ui/"
	overview := b.openWindow(ui)
	b.awaitText("The cluster is healthy")
	b.eval(`getSelection().selectAllChildren(document.querySelector("#traffic h2"))`)

	stop()
	testutil.Eventually(t, "takes outlast on_unavailable_for", func() bool {
		resp, _ := f.send("POST /v1/take", `{"policy": "brief", "key": "ann"}`, "Content-Type", api.MediaJSON)
		return resp.StatusCode == http.StatusServiceUnavailable
	})
	b.awaitText("Failing closed: brief (the outage has outlasted 1s). Takes fail")
	b.awaitText("Failing open: open. Takes are allowed without a limit")
	policies := b.openWindow(ui + "policies")
	b.awaitText("failing open")
	b.awaitText("no contact with the catalog's leader")
	key := b.openWindow(ui + "key?key=ann&policy=open")
	b.awaitText("no contact with the catalog's leader")

	restart()
	b.awaitText("1 used, 4 of 5 left")
	for _, activate := range []func(){key, policies, overview} {
		activate()
		b.eval(refreshNow)
		b.await(`!/no contact|failing (open|closed)|state is unknown/i.test(document.body.innerText)`)
	}
	b.awaitText("The cluster is healthy")
}

func TestARefreshKeepsTheSelectionAndTheScrollPosition(t *testing.T) {
	t.Parallel()
	var isDeleted atomic.Bool
	long := api.Override{Key: strings.Repeat("k", 60), Plan: "pro"}
	node := dashboardOf(map[string]any{
		"/v1/cluster": clusterWithout(), "/v1/traffic": steadyTraffic(), "/v1/policies/api": openPolicy("api"),
		"/v1/policies/api/overrides": api.OverrideList{Overrides: []api.Override{long}},
		"/v1/top":                    api.Top{Keys: []api.TopKey{{Key: long.Key, Taken: 1e18, Denied: 1e18}}},
	})
	empty := dashboardOver(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(http.StatusNotFound)
		fmt.Fprint(w, `{"status": 404, "code": "unknown-policy", "detail": "there is no policy"}`)
	}))
	site := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		map[bool]http.Handler{false: node, true: empty}[isDeleted.Load()].ServeHTTP(w, r)
	}))
	t.Cleanup(site.Close)
	b := newBrowser(t)
	b.resize(360, 700)
	b.open(site.URL + "/ui/policies/api")
	b.await(`[...document.querySelectorAll("td:has(.key)")].every(td => td.offsetWidth >= 130)`)

	b.eval(`void (window.wide = () => cards().find(c => c.scrollWidth > c.clientWidth), window.old = wide())`)
	b.eval(`old.scrollLeft = 30, scrollTo(0, 500), ` + refreshNow)
	b.await(`!old.isConnected && wide().scrollLeft == 30 && scrollY == 500`)

	b.eval(`getSelection().selectAllChildren(document.querySelector(".title h1")), ` + refreshNow)
	b.awaitText("Updates are paused")
	b.await(`String(getSelection()).endsWith("api")`)

	isDeleted.Store(true)
	b.awaitText("There is no policy")
	b.await(`!document.body.innerText.includes("state is unknown")`)
}

func TestSupportUndoesItsChangesToAKey(t *testing.T) {
	f := newFixture(t, 1, config.Config{})
	f.put("saas", saas)
	testutil.Must(t, f.SetTagPlan(t.Context(), "saas", "acme", "pro", 0))
	b := f.browseAsWriter()
	b.open(f.nodes[0].HTTPURL() + "/ui/key?policy=saas&key={acme}k1")
	submit := func(form, field, value, want string) {
		t.Helper()
		b.await(fmt.Sprintf(`document.querySelector(".%s")`, form))
		b.eval(fmt.Sprintf(`(d => {
			d.open = true, d.querySelector('[name="%s"]').value = %q, d.querySelector("button").click()
		})(document.querySelector("details.%s"))`, field, value, form))
		b.awaitText(want)
	}
	for _, tt := range []struct{ form, field, value, layer string }{
		{"limits", "rate.burst", "900", "boost"},
		{"access", "access", "deny", "deny"},
		{"access", "access", "allow", "allow"},
	} {
		submit(tt.form, tt.field, tt.value, "Remove "+tt.layer)
		b.eval(`document.querySelector("[value=remove]").click()`)
		b.awaitText("The " + tt.layer + " was removed")
		list, err := f.Overrides(t.Context(), "saas")
		testutil.Must(t, err)
		testutil.Equal(t, "the number of overrides", len(list), 1)
	}

	b.eval(`document.querySelector(".ban [name=reason]").value = "<i>spam"`)
	submit("ban", "duration", "soon", "is not a duration")
	b.await(`document.activeElement.matches("details[open] label:has([value=soon]) + .error")`)
	submit("ban", "duration", "", "The key was banned")
	b.awaitText("“<i>spam”")
	b.eval(`document.querySelector("[value=lift]").click()`)
	b.awaitText("The ban was lifted")
	b.do("/back", object{})
	b.await(`/next take would be allowed/.test(document.body.innerText) && !/banned/.test(document.body.innerText)`)
}
