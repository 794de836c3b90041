package edge_test

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"regexp"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/internal/pipeline/adapter"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/internal/util/poll"
	"github.com/rlstore/rlstore/server/edge"
)

// A link is the network between an edge and home.
type link struct{ down atomic.Bool }

// connectTo returns an option that sends all connections of a client through the link.
func (l *link) connectTo(addr string) client.Option {
	dial := func(context.Context, string, string) (net.Conn, error) {
		if l.down.Load() {
			return nil, &net.OpError{Op: "dial", Net: "tcp", Err: syscall.ECONNREFUSED}
		}
		conn, err := net.Dial("tcp", addr)
		return linkConn{conn, l}, err
	}
	return client.WithHTTPClient(&http.Client{Transport: &http.Transport{DialContext: dial}})
}

type linkConn struct {
	net.Conn
	link *link
}

func (c linkConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	if c.link.down.Load() {
		return 0, io.ErrUnexpectedEOF
	}
	return n, err
}

// Write takes the link down once it sends lostKey.
func (c linkConn) Write(b []byte) (int, error) {
	if c.link.down.Load() {
		return 0, syscall.EPIPE
	}
	if bytes.Contains(b, []byte(lostKey)) {
		c.link.down.Store(true)
	}
	return c.Conn.Write(b)
}

const lostKey = "the-answer-is-lost"

func TestAnEdgeKeepsTheThreeOutcomesApartWithoutHome(t *testing.T) {
	t.Parallel()
	h := startHome(t)
	for _, rule := range []string{"closed", "open", "local"} {
		h.mustPut(t, rule, five+"on_unavailable: "+rule)
	}
	var l link
	l.down.Store(true)
	e := startEdge(t, h.url, edge.Config{}, l.connectTo(strings.TrimPrefix(h.url, "http://")),
		client.WithTimeout(time.Second))
	e.want(t, "GET /livez", http.StatusOK)
	e.want(t, "GET /readyz", http.StatusServiceUnavailable, "cluster")
	e.want(t, take("open"), http.StatusServiceUnavailable, `"outcome":"not_applied"`) // the rule is not known yet

	l.down.Store(false)
	for _, rule := range []string{"closed", "open", "local"} {
		e.await(t, take(rule), `"source":"store"`)
		e.await(t, "GET /v1/check/"+rule, "Allowed")
	}
	testutil.Eventually(t, "the edge is ready", func() bool { return e.send(t, "GET /readyz").status == http.StatusOK })

	const lost = ` {"policy":"closed","key":"` + lostKey + `"}`
	e.want(t, "POST /v1/take"+lost, http.StatusGatewayTimeout, `"outcome":"unknown"`)
	h.await(t, "POST /v1/peek"+lost, `"used":1`)
	e.want(t, take("closed"), http.StatusServiceUnavailable, `"outcome":"not_applied"`)
	e.want(t, take("open"), http.StatusOK, `"allowed":true`, `"source":"open"`)
	e.want(t, take("local"), http.StatusOK, `"source":"local"`)
	e.want(t, "GET /v1/check/open", http.StatusOK)
	e.want(t, "GET /readyz", http.StatusOK)

	l.down.Store(false)
	e.await(t, take("open"), `"source":"store"`)
}

func TestTheFirstCheckAfterAnOutageIsDecided(t *testing.T) {
	t.Parallel()
	h := startHome(t)
	var l link
	l.down.Store(true)
	e := startEdge(t, h.url, edge.Config{}, l.connectTo(strings.TrimPrefix(h.url, "http://")),
		client.WithTimeout(time.Second))
	unchecked := strings.Split("abcdefghijklmnopqrst", "") // each try needs a policy whose last check was in the outage
	var checks sync.WaitGroup
	for _, name := range unchecked {
		h.mustPut(t, name, five)
		checks.Go(func() { e.want(t, "GET /v1/check/"+name, http.StatusServiceUnavailable) })
	}
	checks.Wait()

	l.down.Store(false)
	var status int
	poll.Within(t.Context(), time.Minute, time.Second, func() bool {
		status, unchecked = e.send(t, "GET /v1/check/"+unchecked[0]).status, unchecked[1:]
		return status == http.StatusOK || len(unchecked) == 0
	})
	testutil.Equal(t, "the status", status, http.StatusOK)
}

func TestACutOffEdgeFollowsActionsAndTheNewestRules(t *testing.T) {
	t.Parallel()
	h := startHome(t)
	for name, rest := range map[string]string{
		"open": "on_unavailable: open", "edited": "on_unavailable: open", "deleted": "on_unavailable: open",
		"closed": "",
	} {
		h.mustPut(t, name, five+rest)
	}
	h.want(t, `PUT /v1/policies/open/overrides {"key":"k","action":"deny"}`, http.StatusCreated)
	h.want(t, `PUT /v1/policies/closed/overrides {"key":"k","action":"allow"}`, http.StatusCreated)
	var l link
	e := startEdge(t, h.url, edge.Config{}, l.connectTo(strings.TrimPrefix(h.url, "http://")),
		client.WithTimeout(time.Second))
	for policy, source := range map[string]string{
		"open": "override", "closed": "override", "edited": "store", "deleted": "store",
	} {
		e.await(t, take(policy), `"source":"`+source+`"`)
	}
	h.mustPut(t, "edited", five)
	testutil.Must(t, h.admin.DeletePolicy(t.Context(), "deleted"))
	adapter.RemoteOf(e.home).RefreshRules(t.Context()) // as the edge does every few seconds
	// That is no failed take, but the look-up for a check is.
	e.want(t, "GET /v1/check/missing", http.StatusNotFound)
	h.await(t, "GET /v1/cluster", `the unknown policy \"missing\";`)

	l.down.Store(true)
	other := func(policy string) string { return strings.Replace(take(policy), `"k"`, `"other"`, 1) }
	for _, request := range []string{other("closed"), take("edited"), take("deleted")} {
		if r := e.send(t, request); r.status < http.StatusInternalServerError {
			t.Errorf("%s: %d %s", request, r.status, r.body)
		}
	}
	e.want(t, take("open"), http.StatusOK, `"allowed":false`, `"source":"override"`, `"retry_after_ms":60000`)
	e.want(t, strings.Replace(take("open"), "take", "take?deny_status=429", 1), http.StatusTooManyRequests, "an override")
	e.want(t, other("open"), http.StatusOK, `"allowed":true`)
}

func TestABanReachesAnEdgeThatDecidesFromMemoryAndOutlastsHome(t *testing.T) {
	t.Parallel()
	h := startHome(t)
	for source, rest := range map[string]string{
		"lease": "mode: leased, on_unavailable: open", "soft": "mode: soft, on_unavailable: local",
	} {
		t.Run(source, func(t *testing.T) {
			t.Parallel()
			h.mustPut(t, source, "{limits: [{rate: 1, per: 1h}], plans: {pro: [{rate: 1000000}]}, "+rest+"}")
			testutil.Must(t, h.admin.SetPlan(t.Context(), source, "k", "pro", 0))
			var l link
			e := startEdge(t, h.url, edge.Config{}, l.connectTo(strings.TrimPrefix(h.url, "http://")),
				client.WithTimeout(time.Second))
			fromMemory := `"source":"` + source + `"`
			e.await(t, take(source), fromMemory)

			_, err := h.admin.PutOverride(t.Context(), source, api.Override{Key: "k*", Action: api.ActionBan})
			testutil.Must(t, err)
			e.await(t, take(source), `"source":"override"`)
			l.down.Store(true)
			e.want(t, take(source), http.StatusOK, `"allowed":false`, `"source":"override"`)

			l.down.Store(false)
			testutil.Must(t, h.admin.LiftPatternBan(t.Context(), source, "k*"))
			e.await(t, take(source), fromMemory)
			e.want(t, take(source), http.StatusOK, `"allowed":true`, `"limit":1000000,`)
		})
	}
}

func TestACutOffEdgeKeepsAnOverrideThatEqualledItsPolicy(t *testing.T) {
	t.Parallel()
	h := startHome(t)
	h.mustPut(t, "p", five+"on_unavailable: local")
	h.want(t, `PUT /v1/policies/p/overrides {"key":"k","limits":[{"rate":1,"per":"1h","burst":5}]}`, http.StatusCreated)
	var l link
	e := startEdge(t, h.url, edge.Config{}, l.connectTo(strings.TrimPrefix(h.url, "http://")),
		client.WithTimeout(time.Second))
	other := strings.Replace(take("p"), `"k"`, `"other"`, 1)
	e.await(t, other, `"source":"store"`)
	e.await(t, take("p"), `"source":"store"`)
	revision := func(key string) string {
		body := e.send(t, `POST /v1/peek {"policy":"p","key":"`+key+`"}`).body
		return regexp.MustCompile(`"policy_revision":\d+,`).FindAllString(body, 1)[0]
	}
	old := revision("k")
	h.mustPut(t, "p", "limits: [{rate: 1, per: 1h, burst: 50}]\non_unavailable: local")
	edited := revision("third")

	l.down.Store(true)
	e.want(t, take("p"), http.StatusOK, `"source":"local"`, `"limit":5,`, old)
	e.want(t, other, http.StatusOK, `"source":"local"`, `"limit":50,`, edited)
}

func TestAClientSaysHowMuchUsageItCouldNotReport(t *testing.T) {
	t.Parallel()
	h := startHome(t)
	for mode, source := range map[string]string{"leased, lease_ttl: 1m": "lease", "soft, sync_interval: 1m": "soft"} {
		h.mustPut(t, source, "{limits: [{algorithm: fixed_window, rate: 1000000, per: month, keep: 1}], mode: "+mode+"}")
		for _, fault := range []string{"revoked", "unreachable", "none"} {
			name := source + "-" + fault
			t.Run(name, func(t *testing.T) {
				t.Parallel()
				token, err := h.admin.CreateToken(t.Context(), api.NewToken{Name: name, Role: api.RoleTake})
				testutil.Must(t, err)
				var l link
				var log bytes.Buffer // read after Close
				c, err := client.New([]string{h.url}, client.WithToken(token.Secret), client.WithTimeout(time.Minute),
					l.connectTo(strings.TrimPrefix(h.url, "http://")), client.WithLogger(slog.New(slog.NewTextHandler(&log, nil))))
				testutil.Must(t, err)
				defer c.Close()
				var taken int64
				testutil.Eventually(t, "memory decides", func() bool {
					for range 20 {
						d, err := c.Take(t.Context(), source, name, 1)
						testutil.Must(t, err)
						taken++
						if d.Source == source {
							return true
						}
					}
					return false
				})
				if l.down.Store(fault == "unreachable"); fault == "revoked" {
					testutil.Must(t, h.admin.RevokeToken(t.Context(), name))
				}
				c.Close()
				list, err := h.admin.Usage(t.Context(), api.UsageQuery{Policy: source, Key: name})
				testutil.Must(t, err)
				if fault == "none" {
					testutil.Equal(t, "the usage", list.Usage[0].Used, taken)
					testutil.Equal(t, "a warning", strings.Contains(log.String(), "could not report"), false)
				} else if source == "lease" || list.Usage[0].Used < taken { // a soft key's random first sync may precede the fault
					testutil.Contains(t, "the log", log.String(), "could not report", "policy="+source+" tokens=1\n")
				}
			})
		}
	}
}

func TestFailOpenCoversOnlyWhatAnOutageHides(t *testing.T) {
	t.Parallel()
	h := startHome(t)
	h.mustPut(t, "site", five)
	const probe = "GET /readyz?outage=ok"
	cfg := edge.Config{FailOpen: []string{"site", "missing"}}
	var l link
	l.down.Store(true)
	e := startEdge(t, h.url, cfg, l.connectTo(strings.TrimPrefix(h.url, "http://")), client.WithTimeout(time.Second))
	e.want(t, take("site"), http.StatusOK, `"allowed":true`, `"source":"open"`)
	testutil.Equal(t, "the header", e.send(t, take("site")).header.Get("RateLimit"), "")
	e.want(t, "GET /v1/check/site", http.StatusOK)
	e.want(t, "GET /metrics", http.StatusOK, `rlstore_decisions_total{policy="site",result="allowed",source="open"} 3`)
	testutil.Eventually(t, "it is ready", func() bool { return e.send(t, probe).status == http.StatusOK })
	for _, request := range []string{
		"GET /readyz", take("login"), "GET /v1/check/site,login", `POST /v1/peek {"policy":"site","key":"k"}`,
		`POST /v1/take {"policy":"site","key":"k","also":[{"policy":"login","key":"k"}]}`,
	} {
		e.want(t, request, http.StatusServiceUnavailable)
	}

	wantFailures := func(what string, e site, policy string, more ...string) {
		for _, request := range append([]string{take(policy), "GET /v1/check/" + policy}, more...) {
			testutil.Between(t, what+": "+request, e.send(t, request).status, 400, 599)
		}
	}
	l.down.Store(false)
	e.await(t, take("site"), `"source":"store"`)
	e.await(t, take("missing"), "unknown-policy")
	l.down.Store(true)
	wantFailures("a closed policy", e, "site")
	wantFailures("no policy", e, "missing")
	wantFailures("a wrong token", startEdge(t, h.url, cfg, client.WithToken("wrong")), "site", probe)
	stranger := httptest.NewTLSServer(nil)
	defer stranger.Close()
	wrongCA := client.WithTLS(&tls.Config{RootCAs: x509.NewCertPool()})
	wantFailures("a wrong CA", startEdge(t, stranger.URL, cfg, wrongCA), "site", probe)
	second, dead := httptest.NewTLSServer(nil), httptest.NewTLSServer(nil)
	defer second.Close()
	dead.Close()
	e = startEdge(t, stranger.URL+","+second.URL+","+dead.URL, cfg, wrongCA, client.WithTimeout(3*time.Second))
	wantFailures("a wrong CA, and one node down", e, "site", probe)
	e.want(t, take("site"), http.StatusServiceUnavailable, "TLS fails")
}
