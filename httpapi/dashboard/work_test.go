package dashboard_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/rlstore/rlstore/fsm"
	"github.com/rlstore/rlstore/httpapi"
	"github.com/rlstore/rlstore/httpapi/dashboard"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/limiter"
	"github.com/rlstore/rlstore/limiter/guard"
	"github.com/rlstore/rlstore/limiter/memnode"
	"github.com/rlstore/rlstore/limiter/usage"
	"github.com/rlstore/rlstore/observe/events"
)

// countingNode counts the work of listings. Its policies p0 to p2 have the keys k0 to k999, and one in overflow.
type countingNode struct {
	*memnode.Node
	t            *testing.T
	handler      http.Handler
	passes, rows int
	lacksShard   bool // so it can't read several policies at once

	overrideLists, overrideBytes int
}

func newCountingNode(t *testing.T) *countingNode {
	now, logger := func() time.Time { return time.Unix(1_800_000_000, 0) }, slog.New(slog.DiscardHandler)
	node, err := memnode.New(memnode.Config{Shards: 1, Now: now})
	testutil.Must(t, err)
	l := limiter.New(limiter.Config{Catalog: node, Shards: node, Logger: logger})
	t.Cleanup(l.Close)
	n := &countingNode{Node: node, t: t}
	reporter, g, routes := usage.NewReporter(n, l.CollectSpent), guard.New(node, nil), http.NewServeMux()
	routes.Handle("/", httpapi.New(httpapi.Config{
		Limiter: l, Catalog: node, Now: now, Cluster: node.Cluster, Guard: g, Logger: logger,
		Usage: reporter, Events: events.NewFeed(), Metrics: prometheus.NewRegistry(),
	}))
	for _, activity := range []string{"/v1/top", "/v1/denials"} {
		routes.HandleFunc(activity, func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, "{}") })
	}
	counted := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == "GET" && strings.HasSuffix(r.URL.Path, "/overrides") {
			list := httptest.NewRecorder()
			routes.ServeHTTP(list, r)
			n.overrideLists++
			n.overrideBytes += list.Body.Len()
		}
		routes.ServeHTTP(w, r)
	})
	n.handler = dashboard.Wrap(counted, reporter.Search, g, 0)
	for p := range 3 {
		n.mustSend("PUT", fmt.Sprint("/v1/policies/p", p),
			`{"max_keys": 1000, "limits": [{"algorithm": "fixed_window", "rate": 9, "per": "24h", "keep": 2}]}`)
		for k := range 1001 {
			n.mustSend("POST", "/v1/take", fmt.Sprintf(`{"policy": "p%d", "key": "k%d"}`, p, k))
		}
	}
	return n
}

func (n *countingNode) mustSend(method, path, body string) string {
	w, r := httptest.NewRecorder(), httptest.NewRequest(method, "http://localhost"+path, strings.NewReader(body))
	r.Header.Set("Content-Type", "application/json")
	n.handler.ServeHTTP(w, r)
	if w.Code >= 300 {
		n.t.Fatalf("%s %s: %s", method, path, w.Body)
	}
	return w.Body.String()
}

func (n *countingNode) ScanUsage(ctx context.Context, policy, key string) (fsm.UsageScan, error) {
	scan, err := n.Node.ScanUsage(ctx, policy, key)
	read := scan.Read
	scan.Read = func(ctx context.Context, q fsm.UsageQuery, visit func([]fsm.Usage) error) error {
		if n.lacksShard && len(q.Others) > 0 {
			return errors.New("a shard is unavailable")
		}
		n.passes++
		return read(ctx, q, func(rows []fsm.Usage) error {
			n.rows += len(rows)
			return visit(rows)
		})
	}
	return scan, err
}

func TestTheUsageOfOneKeyReadsNoOtherKey(t *testing.T) {
	n := newCountingNode(t)
	wantInOrder(t, n.mustSend("GET", "/v1/usage?policy=p1&key=k7&window=all", ""), `"k7"`, `"incomplete"`)
	testutil.Equal(t, "the rows that were read", n.rows, 2)
}

func TestASearchMakesOnePass(t *testing.T) {
	n := newCountingNode(t)
	page := n.mustSend("GET", "/ui/search?contains=K7", "")
	testutil.Equal(t, "the passes", n.passes, 1)
	wantInOrder(t, page, ">k7<", "p0", ">k7<", "p1", ">k7<", "p2", ">k70<", ">k705<", "More keys may match")
	wantWithout(t, page, "k706")

	n.lacksShard = true
	results, _, _ := strings.Cut(page, "As of") // the time may differ
	testutil.Contains(t, "the page while a shard is down", n.mustSend("GET", "/ui/search?contains=K7", ""), results)
}

func TestAPageReadsOnlyTheOverridesThatItShows(t *testing.T) {
	n := newCountingNode(t)
	var put []string
	for i := range 3000 {
		put = append(put, fmt.Sprintf(`{"key": "{cus_%d}:web", "action": "deny"}`, i))
	}
	n.mustSend("PATCH", "/v1/policies/p0/overrides", `{"put": [`+strings.Join(put, ",")+`]}`)
	for _, page := range []string{"key?key=cus_2999", "customer?tag=cus_2999", "search?contains=S_2999"} {
		n.overrideBytes = 0
		wantInOrder(t, n.mustSend("GET", "/ui/"+page, ""), "{cus_2999}:web")
		testutil.Between(t, "bytes of overrides for "+page, n.overrideBytes, 1, 2000)
	}
	n.overrideLists = 0
	wantInOrder(t, n.mustSend("GET", "/ui/search?contains=cus&policy=p0", ""), "More keys may match")
	testutil.Equal(t, "requests for a text that all keys contain", n.overrideLists, 1)
}
