package edge_test

import (
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/cluster-test/process"
	"github.com/rlstore/rlstore/internal/pipeline/adapter"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/internal/wire"
	"github.com/rlstore/rlstore/server/edge"
	"github.com/rlstore/rlstore/server/edge/proxy"
)

func TestFailOpenDoesNotHideAWrongRoleFromTheProbe(t *testing.T) {
	t.Parallel()
	h := startHome(t)
	token, err := h.admin.CreateToken(t.Context(), api.NewToken{Name: "viewer", Role: api.RoleRead})
	testutil.Must(t, err)
	e := startEdge(t, h.url, edge.Config{FailOpen: []string{"site"}}, client.WithToken(token.Secret))
	e.await(t, "GET /readyz", "this needs the take role")
	e.want(t, "GET /readyz?outage=ok", http.StatusServiceUnavailable)
}

func TestAnEdgeFollowsThePoliciesOfFailOpenWithoutATake(t *testing.T) {
	t.Parallel()
	h := startHome(t)
	h.mustPut(t, "edited", five)
	log, err := os.Create(filepath.Join(t.TempDir(), "log"))
	testutil.Must(t, err)
	t.Cleanup(func() { log.Close() })
	var l link
	cfg := edge.Config{FailOpen: []string{"late", "edited"}, Logger: slog.New(slog.NewTextHandler(log, nil))}
	e := startEdge(t, h.url, cfg, l.connectTo(strings.TrimPrefix(h.url, "http://")), client.WithTimeout(time.Second))
	for _, warning := range []string{`check its name" policy=late`, `of their own" policy=edited`} {
		testutil.Eventually(t, "the log has "+warning, func() bool {
			return strings.Contains(testutil.ReadFile(t, log.Name()), warning)
		})
	}
	e.await(t, "GET /v1/check/late", "unknown-policy")

	for _, name := range cfg.FailOpen {
		h.mustPut(t, name, "{limits: [{rate: 5, per: 1h}], on_unavailable: open}")
	}
	for _, name := range cfg.FailOpen {
		testutil.Eventually(t, "the edge learns "+name, func() bool {
			known := adapter.RemoteOf(e.home).KnownPolicy(name)
			return known != nil && known.OnUnavailable == wire.FailOpen
		})
	}
	l.down.Store(true)
	for _, name := range cfg.FailOpen {
		e.want(t, take(name), http.StatusOK, `"source":"open"`)
		e.await(t, "GET /v1/check/"+name, "Allowed")
	}
}

func TestTheProxyForwardsWithoutAPermitInAnOutage(t *testing.T) {
	t.Parallel()
	h := startHome(t)
	const permit = "{name: open, algorithm: concurrency, max: 9}"
	h.mustPut(t, "web", "{limits: [{algorithm: fixed_window, rate: 999, per: month, keep: 1}], on_unavailable: open}")
	h.mustPut(t, "conn", "limits: ["+permit+"]")
	h.mustPut(t, "unlisted", "limits: ["+permit+"]")
	h.mustPut(t, "mixed", "limits: [{name: rate, rate: 999, per: 1h}, "+permit+"]")
	for name, network := range map[string]string{"conn": "192.0.2.66", "web": "192.0.2.67"} {
		_, err := h.admin.PutOverride(t.Context(), name, api.Override{Network: network, Action: api.ActionBan})
		testutil.Must(t, err)
	}
	app := httptest.NewServer(http.HandlerFunc(showRequest))
	t.Cleanup(app.Close)
	log, err := os.Create(filepath.Join(t.TempDir(), "log"))
	testutil.Must(t, err)
	t.Cleanup(func() { log.Close() })
	var l link
	start := func() proxied {
		cfg := edge.Config{
			FailOpen: []string{"web", "conn", "mixed", "late"}, Logger: slog.New(slog.NewTextHandler(log, nil)),
			Proxy: proxy.Config{
				Addr: process.FreeAddr(), To: app.URL, Trust: []string{"127.0.0.1"}, Policies: []string{"conn"},
				Routes: []string{"/web=web /only-web=web /unlisted=unlisted /mixed=mixed /late=late"},
				Exempt: []string{"/only-web"}, CORSOrigin: "https://app.example",
			},
		}
		e := startEdge(t, h.url, cfg, l.connectTo(strings.TrimPrefix(h.url, "http://")), client.WithTimeout(time.Second))
		return proxied{site: site{url: "http://" + cfg.Proxy.Addr}, api: e}
	}
	p := start()
	get := func(path, address string) response { return p.send(t, "GET "+path, "X-Forwarded-For: "+address) }
	await := func(path, address string, status int) {
		hasStatus := func() bool { return get(path, address).status == status }
		testutil.Eventually(t, fmt.Sprint(path, " gets ", status), hasStatus)
	}
	await("/late", "192.0.2.1", 503)
	h.mustPut(t, "late", "limits: ["+permit+"]")
	for _, path := range []string{"/", "/web", "/unlisted", "/mixed", "/late"} {
		await(path, "192.0.2.1", 200)
	}
	await("/", "192.0.2.66", 429)
	await("/web", "192.0.2.67", 429)
	testutil.Eventually(t, "the edge warns", func() bool {
		return strings.Contains(testutil.ReadFile(t, log.Name()), `to a policy of their own" policy=mixed`)
	})

	l.down.Store(true)
	for path, status := range map[string]int{"/": 200, "/web": 200, "/unlisted": 503, "/mixed": 503} {
		testutil.Equal(t, "in an outage, "+path, get(path, "192.0.2.1").status, status)
	}
	await("/late", "192.0.2.1", 200)
	testutil.Equal(t, "RateLimit", get("/", "192.0.2.2").header.Get("RateLimit"), "")
	testutil.Equal(t, "a cached ban", get("/", "192.0.2.66").status, 429)
	for address, want := range map[string]int{"192.0.2.1": 200, "192.0.2.67": 429} {
		res := p.send(t, "OPTIONS /only-web", "Access-Control-Request-Method: PUT", "X-Forwarded-For: "+address)
		testutil.Equal(t, "a preflight from "+address, res.status, want)
	}
	res := p.send(t, "OPTIONS /unlisted", "Access-Control-Request-Method: PUT", "Origin: https://app.example",
		"X-Forwarded-For: 192.0.2.1")
	testutil.Equal(t, "a preflight whose page should see the 503", res.status, 204)
	const acquire = `POST /v1/permits {"policy":"conn","key":"k"}`
	for _, request := range []string{take("conn"), "GET /v1/check/conn", acquire} {
		p.api.want(t, request, 503)
	}
	text := testutil.ReadFile(t, log.Name())
	testutil.Equal(t, "a warning about conn", strings.Contains(text, `own" policy=conn`), false)

	p = start()
	testutil.Equal(t, "an edge that starts in the outage", get("/web", "192.0.2.1").status, 200)
	l.down.Store(false)
	testutil.Eventually(t, "it takes permits again", func() bool {
		return strings.Contains(get("/", "192.0.2.1").header.Get("RateLimit"), "open")
	})
}

func TestMistakesInFailOpenAreRefused(t *testing.T) {
	site := proxy.Config{
		Addr: "127.0.0.1:1", To: "http://127.0.0.1:2", Policies: []string{"site,web"}, Routes: []string{"/login=on"},
	}
	for _, c := range []struct {
		list  string
		proxy proxy.Config
		want  string
	}{
		{"true", proxy.Config{}, `"true" is a Boolean`},
		{"False", site, `"False" is a Boolean`},
		{"1", site, `"1" is a Boolean`},
		{"site,wbe", site, `doesn't use "wbe", and its policy "web" isn't listed`},
		{"site,web,no", site, `doesn't use "no", and its policy "on" isn't listed`},
		{"site, web", site, "<nil>"},
		{"on", site, "<nil>"},
		{"site,web,on,api", site, "<nil>"},
		{"api", proxy.Config{}, "<nil>"},
	} {
		cfg := edge.Config{HTTPAddr: "127.0.0.1:3", FailOpen: strings.Split(c.list, ","), Proxy: c.proxy}
		testutil.Contains(t, c.list, fmt.Sprint(cfg.Validate()), c.want)
	}
}
