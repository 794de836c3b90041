//go:build check

package doctest

import (
	"context"
	"log/slog"
	"maps"
	"net"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/security/certs"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/limiter"
	"github.com/rlstore/rlstore/limiter/memnode"
	"github.com/rlstore/rlstore/observe/activity"
	"github.com/rlstore/rlstore/raftnode"
	"github.com/rlstore/rlstore/raftnode/archive"
	"github.com/rlstore/rlstore/server/edge/proxy"
)

const metricsPage = "../../../docs/metrics.md"

// TestReferenceHasEveryMetric asks a node, and also the collectors, because a node doesn't show
// metrics that have no value yet.
func TestReferenceHasEveryMetric(t *testing.T) {
	have := map[string]bool{}
	for _, name := range describedMetrics(t) {
		have[name] = true
	}
	for name, kind := range scrapedMetrics(t) {
		have[name] = true
		for _, row := range TableRows(t, metricsPage, "Metric") {
			if row[0] == "`"+name+"`" && row[1] != kind {
				t.Errorf("%s says that %s is a %s, not a %s", metricsPage, name, row[1], kind)
			}
		}
	}
	var documented []string
	for _, row := range TableRows(t, metricsPage, "Metric") {
		documented = append(documented, row.Code(0)...)
	}
	CheckDocumented(t, metricsPage, "metric", slices.Sorted(maps.Keys(have)), documented)
}

// recordingRegisterer keeps the collectors that are registered with it.
type recordingRegisterer struct {
	prometheus.Registerer
	collectors []prometheus.Collector
}

func (r *recordingRegisterer) MustRegister(cs ...prometheus.Collector) {
	r.collectors = append(r.collectors, cs...)
}

var describedName = regexp.MustCompile(`fqName: "([^"]+)"`)

// describedMetrics returns the names of the metrics of packages activity, limiter, raftnode, certs, archive and proxy.
func describedMetrics(t *testing.T) []string {
	var r recordingRegisterer
	activity.NewRecorder(activity.Config{Registerer: &r})
	catalog, err := memnode.New(memnode.Config{Shards: 1, Now: time.Now})
	testutil.Must(t, err)
	limiter.New(limiter.Config{Catalog: catalog, Registerer: &r})
	l, err := net.Listen("tcp", "127.0.0.1:0")
	testutil.Must(t, err)
	node, err := raftnode.Open(raftnode.Config{
		Name: "n1", DataDir: t.TempDir(), RaftAdvertise: l.Addr().String(), HTTPAdvertise: "http://127.0.0.1:1",
		Shards: 1, BootstrapExpect: 1, Listener: l, Logger: slog.New(slog.DiscardHandler),
	})
	testutil.Must(t, err)
	defer node.Close()
	visitors, err := net.Listen("tcp", "127.0.0.1:0")
	testutil.Must(t, err)
	stopped, stop := context.WithCancel(t.Context())
	stop()
	edge := proxy.Config{Addr: visitors.Addr().String(), To: "http://" + l.Addr().String(), Policies: []string{"api"}}
	testutil.Must(t, proxy.Serve(stopped, visitors, edge, proxy.Store{}, &r, slog.New(slog.DiscardHandler)))
	descs := make(chan *prometheus.Desc)
	go func() {
		defer close(descs)
		for _, c := range append(append(r.collectors, node.Collectors()...), new(certs.Store), new(archive.Archive)) {
			c.Describe(descs)
		}
	}()
	var names []string
	for d := range descs {
		m := describedName.FindStringSubmatch(d.String())
		if m == nil {
			t.Fatalf("no name in %s", d)
		}
		names = append(names, m[1])
	}
	return names
}

// scrapedMetrics returns the names and types of the rlstore metrics that a node shows after a
// take.
func scrapedMetrics(t *testing.T) map[string]string {
	s := startNode(t)
	call := func(method, path, body string) string {
		x := exchange{method: method, target: path, body: body, header: http.Header{"Content-Type": {api.MediaJSON}}}
		res, answer := x.send(t, s.HTTPURL())
		if res.StatusCode/100 != 2 {
			t.Fatalf("%s %s: %s\n%s", method, path, res.Status, answer)
		}
		return string(answer)
	}
	call("PUT", "/v1/policies/api", `{"limits":[{"rate":1,"per":"1s"}]}`)
	call("POST", "/v1/take", `{"policy":"api","key":"k"}`)
	call("PUT", "/v1/policies/invented", `{"limits":[{"rate":1,"per":"1s"}]}`)
	call("POST", "/v1/take/batch", `{"requests":[
		{"policy":"invented","key":"invented"},
		{"policy":"invented2","key":"k"},
		{"limits":[{"name":"invented","rate":1,"per":"1s"}],"key":"k"}]}`)
	call("DELETE", "/v1/policies/invented", "")
	call("PUT", "/v1/policies/api", `{"limits":[{"rate":2,"per":"1s"}]}`) // returns after the deletion was handled
	page := call("GET", "/metrics", "")
	if strings.Contains(page, "invented") {
		t.Errorf("callers can add series:\n%s", page)
	}
	t.Run("names follow the conventions", func(t *testing.T) { promtool(t, page+"\n", "check", "metrics") })
	types := map[string]string{}
	for line := range strings.Lines(page) {
		if f := strings.Fields(line); len(f) == 4 && f[1] == "TYPE" && strings.HasPrefix(f[2], "rlstore_") {
			types[f[2]] = f[3]
		}
	}
	return types
}
