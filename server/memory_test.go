package server_test

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/server"
	"github.com/rlstore/rlstore/server/config"
	"github.com/rlstore/rlstore/server/servertest"
)

func mustPost[T any](t *testing.T, s *server.Server, path string, request any) (answer T) {
	t.Helper()
	body, err := json.Marshal(request)
	testutil.Must(t, err)
	resp, err := http.Post(s.HTTPURL()+path, api.MediaJSON, strings.NewReader(string(body)))
	testutil.Must(t, err)
	defer resp.Body.Close()
	body, err = io.ReadAll(resp.Body)
	if err != nil || resp.StatusCode != http.StatusOK || json.Unmarshal(body, &answer) != nil {
		t.Fatalf("%s: got %d %s (%v), want an answer", path, resp.StatusCode, body, err)
	}
	return answer
}

func mustTake(t *testing.T, s *server.Server, policy, key string, cost int64) api.Decision {
	t.Helper()
	return mustPost[api.Decision](t, s, "/v1/take", api.TakeRequest{Policy: policy, Key: key, Cost: &cost})
}

// mustPut stores a policy that doesn't refill during a test. It keeps leases and soft buckets for a long time.
func mustPut(t testing.TB, c *client.Client, name, mode string, burst int64) {
	t.Helper()
	limit := api.Limit{Rate: 1, Per: api.Duration(24 * time.Hour), Burst: burst}
	p := api.Policy{Name: name, Mode: mode, Limits: []api.Limit{limit}}
	switch mode {
	case api.ModeLeased:
		p.LeaseTTL = api.Duration(time.Hour)
	case api.ModeSoft:
		p.SyncInterval = api.Duration(time.Minute)
	}
	_, err := c.PutPolicy(t.Context(), p)
	testutil.Must(t, err)
}

func TestNodesAgreeOnWhatIsLeft(t *testing.T) {
	nodes := servertest.Start(t, 3, config.Config{})
	c := servertest.Client(t, nodes[0])
	for _, mode := range []string{api.ModeLeased, api.ModeSoft} {
		mustPut(t, c, mode, mode, 1000)
		// spend takes tokens until the node has served some takes from memory.
		spend := func(t *testing.T, s *server.Server, key string) (taken int64) {
			for fromMemory := 0; fromMemory < 3; taken += 10 {
				d := mustTake(t, s, mode, key, 10)
				if !d.Allowed {
					t.Fatalf("got %+v, want a take from memory", d)
				} else if d.Source != api.SourceStore {
					fromMemory++
				}
			}
			return taken
		}
		for i, other := range nodes {
			for name, giveBack := range map[string]func(t *testing.T, key string, taken int64){
				"refund": func(t *testing.T, key string, taken int64) {
					r := mustPost[api.RefundResponse](t, other, "/v1/refund",
						api.RefundRequest{Policy: mode, Key: key, Cost: &taken})
					testutil.Equal(t, "refunded", r.Refunded, taken)
				},
				"refund by a Go client": func(t *testing.T, key string, taken int64) {
					r, err := c.RefundN(t.Context(), mode, key, taken)
					testutil.Must(t, err)
					testutil.Equal(t, "refunded", r.Refunded, taken)
				},
				"reset": func(t *testing.T, key string, _ int64) {
					mustPost[api.ResetResponse](t, other, "/v1/reset", map[string]string{"policy": mode, "key": key})
				},
			} {
				key := fmt.Sprint(name, " ", i)
				t.Run(mode+"/"+key, func(t *testing.T) {
					giveBack(t, key, spend(t, nodes[0], key))
					testutil.Equal(t, "the whole burst passes", mustTake(t, nodes[0], mode, key, 1000).Allowed, true)
					for _, s := range nodes {
						testutil.Equal(t, "one more passes on "+s.Name(), mustTake(t, s, mode, key, 1).Allowed, false)
					}
				})
			}
		}
	}
}

func TestAUsedUpSoftKeyIsDeniedOnOtherNodes(t *testing.T) {
	nodes := servertest.Start(t, 3, config.Config{})
	c := servertest.Client(t, nodes[0])
	_, err := c.PutPolicy(t.Context(), api.Policy{
		Name: "p", Mode: api.ModeSoft, Limits: []api.Limit{{Rate: 1, Per: api.Duration(24 * time.Hour), Burst: 1000}},
	})
	testutil.Must(t, err)
	for mustTake(t, nodes[0], "p", "k", 10).Allowed {
	}
	testutil.Eventually(t, "the node has synced", func() bool {
		s, err := c.Peek(t.Context(), "p", "k")
		return err == nil && s.Remaining == 0
	})
	for _, s := range nodes[1:] {
		for range 20 {
			testutil.Equal(t, "allowed by "+s.Name(), mustTake(t, s, "p", "k", 1).Allowed, false)
		}
	}
}

func TestOneBusyClientGetsALeaseInAutoMode(t *testing.T) {
	c := servertest.Client(t, servertest.Start(t, 1, config.Config{})[0])
	mustPut(t, c, "p", api.ModeAuto, 1e12)
	var leased atomic.Bool
	var callers sync.WaitGroup
	deadline := time.Now().Add(time.Minute)
	for range 2000 {
		callers.Go(func() {
			for !leased.Load() && time.Now().Before(deadline) {
				if d, _ := c.Take(t.Context(), "p", "k", 1); d.Source == api.SourceLease {
					leased.Store(true)
				}
			}
		})
	}
	callers.Wait()
	testutil.Equal(t, "leased", leased.Load(), true)
}
