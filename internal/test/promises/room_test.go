//go:build check

package promises

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/pipeline/adapter"
	"github.com/rlstore/rlstore/internal/test/identity"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/internal/wire"
	"github.com/rlstore/rlstore/observe/health"
	"github.com/rlstore/rlstore/server/config"
	"github.com/rlstore/rlstore/server/servertest"
)

// This needs a whole node, but its 560,000 takes are too many for the race detector, which the tests of server use.
func TestAPolicyWithManyKeysLeavesRoomForOthers(t *testing.T) {
	s := servertest.Start(t, 1, config.Config{})[0]
	c := servertest.Client(t, s)
	put := func(p api.Policy) {
		p.Limits = []api.Limit{{Rate: 1, Per: api.Duration(24 * time.Hour), Burst: 1000}}
		_, err := c.PutPolicy(t.Context(), p)
		testutil.Must(t, err)
	}
	take := func(policy string) (d api.Decision) { // without the Go client, which has its own memory
		body := fmt.Sprintf(`{"policy": %q, "key": "k"}`, policy)
		resp, err := http.Post(s.HTTPURL()+"/v1/take", api.MediaJSON, strings.NewReader(body))
		testutil.Must(t, err)
		defer resp.Body.Close()
		testutil.Must(t, json.NewDecoder(resp.Body).Decode(&d))
		return d
	}

	put(api.Policy{Name: "greedy", Mode: api.ModeSoft, SyncInterval: api.Duration(time.Minute)})
	for first := 0; first < 70_000; first += 500 {
		var requests []adapter.Request
		for i := range 500 * 8 { // enough for each key to be hot
			op := wire.Op{Kind: wire.Take, Key: fmt.Sprint(first + i/8), Cost: 1}
			requests = append(requests, adapter.Request{Policy: "greedy", Op: op})
		}
		testutil.Must(t, s.Store().Decide(t.Context(), identity.Admin{}, requests)[0].Err)
	}
	for source, p := range map[string]api.Policy{
		api.SourceLease: {Name: "leased", Mode: api.ModeLeased, LeaseTTL: api.Duration(time.Hour)},
		api.SourceSoft:  {Name: "soft", Mode: api.ModeSoft, SyncInterval: api.Duration(time.Minute)},
	} {
		put(p)
		for d := take(p.Name); d.Source != source; d = take(p.Name) {
			if !d.Allowed {
				t.Fatalf("the store decided all takes of the %s policy", p.Name)
			}
		}
	}
	testutil.Contains(t, "the warnings", strings.Join(health.Assess(new(s.Cluster())).Warnings(), "\n"), "greedy")
	resp, err := http.Get(s.HTTPURL() + "/metrics")
	testutil.Must(t, err)
	defer resp.Body.Close()
	metrics, err := io.ReadAll(resp.Body)
	testutil.Must(t, err)
	testutil.Contains(t, "metrics", string(metrics), `rlstore_spent_from_memory_full{policy="greedy"} 1`)
}
