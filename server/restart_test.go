package server

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/pipeline/adapter"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/internal/wire"
	"github.com/rlstore/rlstore/raftnode"
	"github.com/rlstore/rlstore/raftnode/disk"
	"github.com/rlstore/rlstore/server/config"
)

// restartUpTo restarts a node, which stops replaying its catalog after the entry with this index, until resume. As after
// an upgrade, it doesn't know how far it had come before.
func restartUpTo(t *testing.T, cfg config.Config, index uint64) (s *Server, resume func()) {
	t.Helper()
	dir, err := disk.Open(cfg.DataDir)
	testutil.Must(t, err)
	log, err := dir.OpenLog(0, false)
	testutil.Must(t, err)
	testutil.Must(t, errors.Join(log.SetUint64(disk.KeyCommitted, 0), log.Close(), dir.Close()))

	reached, resumed := make(chan struct{}), make(chan struct{})
	resume = sync.OnceFunc(func() { close(resumed) })
	cfg.HTTPAddr, cfg.RaftAddr, cfg.RedisAddr = "127.0.0.1:0", "127.0.0.1:0", "127.0.0.1:0"
	cfg.Logger = slog.New(slog.DiscardHandler)
	s, err = New(cfg, WithNode(func(c *raftnode.Config) {
		c.ElectionTimeout = 500 * time.Millisecond
		c.OnApply = func(group uint32, l *raft.Log) {
			if group == 0 && l.Index == index {
				close(reached)
				<-resumed
			}
		}
	}))
	testutil.Must(t, err)
	var running sync.WaitGroup
	running.Go(func() { _ = s.Run(t.Context()) })
	t.Cleanup(func() { resume(); running.Wait() })
	<-reached
	return s, resume
}

func TestAReplayingNodeDecidesNothingByAnOldCatalog(t *testing.T) {
	t.Parallel()
	// The old catalog has auth on. Then either a token is revoked, or auth is disabled.
	for _, authStaysOn := range []bool{true, false} {
		t.Run(fmt.Sprint("auth stays on: ", authStaysOn), func(t *testing.T) {
			t.Parallel()
			cfg := config.Config{NodeID: "n1", DataDir: t.TempDir(), BootstrapExpect: 1, Shards: 1}
			s, stop := start(t, cfg)
			var admin, old api.CreatedToken
			change := func(method, path, body string, result any) {
				t.Helper()
				status, answer := send(t, s, method, path, admin.Secret, body)
				if status >= 300 || result != nil && json.Unmarshal([]byte(answer), result) != nil {
					t.Fatalf("%s %s: %d %s", method, path, status, answer)
				}
			}
			const limits, take = `"limits":[{"rate":1,"per":"24h"}]`, `{"policy":"p","key":"k"}`
			change("POST", "/v1/tokens", `{"name":"admin","role":"admin"}`, &admin)
			change("POST", "/v1/tokens", `{"name":"old","role":"admin"}`, &old)
			change("PUT", "/v1/auth", `{"enabled":true}`, nil)
			change("PUT", "/v1/policies/p", `{"enforcement":"off",`+limits+`}`, nil)
			oldIndex := s.node.CatalogView().Index
			change("PUT", "/v1/policies/p", `{`+limits+`}`, nil)
			change("POST", "/v1/take", take, nil)
			token, wantLater := old.Secret, "the access token is not valid"
			if authStaysOn {
				change("DELETE", "/v1/tokens/old", "", nil)
			} else {
				change("PUT", "/v1/auth", `{"enabled":false}`, nil)
				token, wantLater = "", `"allowed":false`
			}
			testutil.Must(t, stop())

			s, resume := restartUpTo(t, cfg, oldIndex)
			wantAllRefused(t, s, token)
			_, metrics := send(t, s, "GET", "/metrics", token, "")
			testutil.Contains(t, "the metrics", metrics, `rlstore_shard_leader{shard="0"}`)
			for line := range strings.Lines(metrics) {
				if !strings.Contains(line, "rlstore_shard_leader") && !strings.Contains(line, "rlstore_shard_repairing") {
					t.Errorf("a caller whose token can't be checked got %s", line)
				}
			}
			resume()
			<-s.Ready()
			_, body := send(t, s, "POST", "/v1/take", token, take)
			testutil.Contains(t, "a take after the replay", body, wantLater)
		})
	}
}

func TestAReplayingNodeWithoutAuthOnlyReportsItsStatus(t *testing.T) {
	t.Parallel()
	cfg := config.Config{NodeID: "n1", DataDir: t.TempDir(), BootstrapExpect: 1, Shards: 1}
	s, stop := start(t, cfg)
	send(t, s, "PUT", "/v1/policies/p", "", `{"limits":[{"rate":1,"per":"24h"}],"check":{"key":["header:X-Old"]}}`)
	send(t, s, "PUT", "/v1/cluster/enforcement", "", `{"enforcement":"off"}`)
	old := s.node.CatalogView()
	testutil.Equal(t, "the old catalog", fmt.Sprint(old.PolicyCount(), old.Enforcement.Enforcement), "1off")
	send(t, s, "PUT", "/v1/cluster/enforcement", "", `{"enforcement":"enforce"}`)
	testutil.Must(t, stop())

	s, _ = restartUpTo(t, cfg, old.Index)
	wantAllRefused(t, s, "")
	status, body := send(t, s, "GET", "/v1/cluster", "", "")
	if status != http.StatusOK || strings.Contains(body, `"off"`) {
		t.Errorf("got %d %s, want the status without the old enforcement", status, body)
	}
}

// wantAllRefused checks that no front end decides or shows anything about the policy p.
func wantAllRefused(t *testing.T, s *Server, token string) {
	t.Helper()
	const take = `{"policy":"p","key":"k"}`
	batch := new(wire.Batch)
	batch.Add(wire.Op{Kind: wire.Take, Cost: 1, Key: "k", PolicyIndex: batch.AddPolicy("p")})
	for _, r := range []struct{ method, path, body, media string }{
		{"POST", "/v1/take", take, api.MediaJSON},
		{"POST", "/v1/peek?consistency=stale", take, api.MediaJSON},
		{"POST", "/v1/take/batch", string(wire.AppendBatch(nil, batch)), api.MediaBatch},
		{method: "GET", path: "/v1/check/p"},
		{method: "GET", path: "/v1/policies/p"},
		{method: "GET", path: "/v1/policies/p/overrides"},
		{method: "GET", path: "/readyz"},
	} {
		req, err := http.NewRequest(r.method, s.HTTPURL()+r.path, strings.NewReader(r.body))
		testutil.Must(t, err)
		req.Header.Set("Content-Type", r.media)
		req.Header.Set(api.HeaderTimeout, "100ms")
		if token != "" {
			req.Header.Set("Authorization", "Bearer "+token)
			req.Header.Set(api.HeaderToken, token)
		}
		resp, err := http.DefaultTransport.RoundTrip(req)
		testutil.Must(t, err)
		body, _ := io.ReadAll(resp.Body)
		resp.Body.Close()
		var p api.Problem
		wrongProblem := json.Unmarshal(body, &p) == nil && (p.Outcome != api.NotApplied || p.Policies != nil)
		if resp.StatusCode != http.StatusServiceUnavailable || wrongProblem {
			t.Errorf("%s %s: got %s %q, want a refusal without policies", r.method, r.path, resp.Status, body)
		}
	}
	if token != "" {
		conn, err := net.Dial("tcp", s.RedisAddr())
		testutil.Must(t, err)
		defer conn.Close()
		fmt.Fprintf(conn, "*2\r\n$4\r\nAUTH\r\n$%d\r\n%s\r\n", len(token), token)
		line, _ := bufio.NewReader(conn).ReadString('\n')
		testutil.Contains(t, "the Redis port", line, "does not have all the policies and tokens")
	}
	ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
	defer cancel()
	request := adapter.Request{Policy: "p", Op: wire.Op{Kind: wire.Take, Cost: 1, Key: "k"}}
	err := s.Store().Decide(ctx, envoy{}, []adapter.Request{request})[0].Err
	if err == nil || api.AsProblem(err).Code != api.NoLeader {
		t.Errorf("a service in the node's process: got %v, want no-leader", err)
	}
}

// envoy is a caller that needs no token.
type envoy struct{}

func (envoy) Caller() api.Caller              { return api.Caller{Address: "envoy"} }
func (envoy) AdmitRole(api.Role) *api.Problem { return nil }
func (envoy) AdmitPolicy(string) error        { return nil }
