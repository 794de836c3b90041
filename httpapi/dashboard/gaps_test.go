package dashboard_test

import (
	"context"
	"encoding/json"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/httpapi/dashboard"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/limiter/guard"
	"github.com/rlstore/rlstore/server"
	"github.com/rlstore/rlstore/server/config"
	"github.com/rlstore/rlstore/server/servertest"
)

func beforeNoon(seconds int) time.Time { return time.Date(2026, 1, 2, 12, 0, -seconds, 0, time.UTC) }

// steadyTraffic returns the two minutes before noon.
func steadyTraffic() api.Traffic {
	return api.Traffic{
		End:      beforeNoon(0),
		Points:   slices.Repeat([]api.Counts{{Takes: 200}}, 24),
		Latency:  slices.Repeat([]*api.Latency{{P50US: 800, P99US: 3000}}, 24),
		Failed:   make([]uint64, 24),
		Policies: map[string]api.PolicyTraffic{"api": {Now: api.Counts{Takes: 2400}}},
		Gaps: api.TrafficGaps{
			Leaderless: []api.TimeSpan{}, Started: map[string]time.Time{"n1": beforeNoon(7200)},
		},
	}
}

// dashboardWith returns a dashboard whose API has only this traffic and its policy.
func dashboardWith(traffic api.Traffic) http.Handler {
	return dashboardOf(map[string]any{
		"/v1/traffic":  traffic,
		"/v1/policies": api.PolicyList{Policies: []api.Policy{{Name: "api", Mode: api.ModeStrict}}},
	})
}

// dashboardOf returns a dashboard whose API has these responses, by path.
func dashboardOf(responses map[string]any) http.Handler {
	cluster := func(w http.ResponseWriter, r *http.Request) { json.NewEncoder(w).Encode(responses[r.URL.Path]) }
	return dashboard.Wrap(http.HandlerFunc(cluster), nil, guard.New(withoutAuth{}, nil), 0)
}

// swatch matches a sample in the legend, and captures its label.
var swatch = regexp.MustCompile(`<i [^>]*aria-label="([^"]*)">`)

func TestUnknownFiguresLookUnknown(t *testing.T) {
	outage := func(from, until int, failed uint64) func(*api.Traffic) {
		return func(t *api.Traffic) {
			t.Gaps.Leaderless = []api.TimeSpan{{Start: beforeNoon(from), End: beforeNoon(until)}}
			t.Failed[20] = failed
		}
	}
	start := func(ago int) func(*api.Traffic) {
		return func(t *api.Traffic) { t.Gaps.Started["n2"] = beforeNoon(ago) }
	}
	const (
		noFailures = "Failed attempts per second, last minute 0 "
		unknown    = "last minute Unknown"
		atLeast    = "At least 2."
		shaded     = "Red shading"
		hatched    = "Hatching"
		lastMinute = "last minute 40 incomplete"
		hourAgo    = "an hour ago incomplete"
	)
	for name, tc := range map[string]struct {
		change func(*api.Traffic)
		want   []string
	}{
		"an outage without attempts":  {outage(90, 0, 0), []string{unknown, shaded}},
		"an outage with attempts":     {outage(35, 0, 120), []string{unknown, atLeast, shaded}},
		"an earlier outage":           {outage(90, 60, 0), []string{noFailures, shaded}},
		"an outage before the charts": {outage(900, 600, 0), []string{noFailures}},
		"a start in the last minute":  {start(30), []string{noFailures, hatched, lastMinute, hourAgo}},
		"an earlier start":            {start(90), []string{noFailures, hatched, hourAgo}},
		"a start an hour ago":         {start(3630), []string{noFailures, hourAgo}},
		"a start before that":         {start(3661), []string{noFailures}},
		"an unresponsive node": {
			func(t *api.Traffic) { t.Missing = []string{"n2"} }, []string{noFailures, hatched, lastMinute, hourAgo},
		},
	} {
		traffic := steadyTraffic()
		tc.change(&traffic)
		w := httptest.NewRecorder()
		dashboardWith(traffic).ServeHTTP(w, httptest.NewRequest(http.MethodGet, "http://localhost/ui/", nil))
		page := textOf(swatch.ReplaceAllString(w.Body.String(), "$1"))
		testutil.Equal(t, name+": the notes below the charts", strings.Count(w.Body.String(), `<p class="note`), 1)
		for _, text := range []string{noFailures, unknown, atLeast, shaded, hatched, lastMinute, hourAgo} {
			if want := slices.Contains(tc.want, text); strings.Contains(page, text) != want {
				t.Errorf("%s: the presence of %q should be %v in:\n%s", name, text, want, page)
			}
		}
	}
}

func TestTrafficHasGapsOnlyOnRequest(t *testing.T) {
	f := newFixture(t, 1, config.Config{})
	for query, want := range map[string]bool{
		"": false, "include=latency": false, "gaps=true": true, "gaps=true&policy=shop/api": true,
	} {
		_, body := f.send("GET /v1/traffic?"+query, "", "Authorization", "Bearer "+rootToken)
		testutil.Equal(t, "gaps in "+body, strings.Contains(body, `"gaps"`), want)
	}
}

func TestOnlyARestartMakesTheCountsIncomplete(t *testing.T) {
	t.Parallel()
	cfg := config.Config{
		NodeID: "n1", DataDir: t.TempDir(), HTTPAddr: "127.0.0.1:0", RaftAddr: "127.0.0.1:0", BootstrapExpect: 1,
		Shards: 3,
		Logger: slog.New(slog.DiscardHandler),
	}
	for _, start := range []string{"first start", "restart"} {
		t.Run(start, func(t *testing.T) {
			node, err := server.New(cfg)
			testutil.Must(t, err)
			var running sync.WaitGroup
			running.Go(func() { _ = node.Run(t.Context()) })
			t.Cleanup(running.Wait)
			c := servertest.Client(t, node)
			testutil.Eventually(t, "the policy is stored", func() bool {
				_, err := c.PutPolicyYAML(t.Context(), "api", []byte("limits: [{name: daily, rate: 3, per: 24h}]"))
				return err == nil
			})
			f := &fixture{t: t, nodes: []*server.Server{node}}
			_, overview := f.send("GET /ui/", "")
			isMarked := strings.Contains(textOf(overview), "including shadow denials; incomplete")
			testutil.Equal(t, "the top keys are incomplete", isMarked, start == "restart")
			for _, path := range []string{"/ui/", "/ui/policies", "/ui/policies/api"} {
				_, page := f.send("GET "+path, "")
				for _, mark := range []string{"UTC, when n1 started", "incomplete"} {
					testutil.Equal(t, mark+" in "+path, strings.Contains(textOf(page), mark), start == "restart")
				}
			}
		})
	}
}

// startStoppable starts three nodes without waiting for them. stopMajority stops n2 and n3.
func startStoppable(t *testing.T) (f *fixture, stopMajority func()) {
	f = &fixture{t: t}
	cfg := config.Config{
		HTTPAddr: "127.0.0.1:0", RaftAddr: "127.0.0.1:0", BootstrapExpect: 3, Logger: slog.New(slog.DiscardHandler),
		Shards: 3,
	}
	majority, stopMajority := context.WithCancel(t.Context())
	t.Cleanup(stopMajority)
	for i, ctx := range []context.Context{t.Context(), majority, majority} {
		cfg.NodeID = []string{"n1", "n2", "n3"}[i]
		cfg.DataDir = t.TempDir()
		node, err := server.New(cfg)
		testutil.Must(t, err)
		var running sync.WaitGroup
		running.Go(func() { _ = node.Run(ctx) })
		t.Cleanup(running.Wait)
		f.nodes = append(f.nodes, node)
		cfg.Join = append(slices.Clip(cfg.Join), node.RaftAddr())
	}
	return f, stopMajority
}

func TestALostQuorumMakesTheFailureRateUnknown(t *testing.T) {
	t.Parallel()
	f, stopMajority := startStoppable(t)
	awaitText := func(want string) {
		testutil.Eventually(t, "the overview says "+want, func() bool {
			_, page := f.send("GET /ui/", "")
			return strings.Contains(textOf(page), want)
		})
	}
	awaitText("The cluster is healthy")
	stopMajority()
	awaitText("Failed attempts per second, last minute Unknown")
}
