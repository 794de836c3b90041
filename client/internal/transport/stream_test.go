package transport_test

import (
	"errors"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/client/internal/background"
	"github.com/rlstore/rlstore/client/internal/transport"
	"github.com/rlstore/rlstore/internal/server"
	"github.com/rlstore/rlstore/internal/server/servertest"
	"github.com/rlstore/rlstore/internal/testutil"
	"github.com/rlstore/rlstore/internal/wire"
)

// startServer starts a real node. Its policy "api" has 100 tokens per key.
func startServer(t *testing.T) (*server.Server, *client.Client) {
	s := servertest.Start(t, 1, server.Config{Shards: 1})[0]
	c := servertest.Client(t, s)
	_, err := c.PutPolicyYAML(t.Context(), "api", []byte("limits: [{rate: 1, per: 1h, burst: 100}]"))
	testutil.Must(t, err)
	return s, c
}

func newNode(t *testing.T, address string, cfg transport.Config) *transport.Node {
	tasks := background.NewGroup()
	cfg.Logger = slog.New(slog.DiscardHandler)
	conns, err := transport.New(cfg, tasks)
	testutil.Must(t, err)
	t.Cleanup(conns.Close)
	t.Cleanup(tasks.Close)
	n, err := conns.NewNode(address)
	testutil.Must(t, err)
	return n
}

// take sends a batch with one take. begin is the result of [transport.Batch.Begin].
func take(t *testing.T, n *transport.Node, begin bool) (_ *transport.Response, begun bool) {
	var b wire.Batch
	b.Add(wire.Op{Policy: b.Ref("api"), Key: "k", Cost: 1})
	var asked atomic.Bool
	r := n.Send(t.Context(), transport.Batch{Body: wire.AppendBatch(nil, &b), Begin: func() bool { asked.Store(true); return begin }})
	return r, asked.Load()
}

// mustTake makes a take, and waits until there is a stream for the next one.
func mustTake(t *testing.T, n *transport.Node) {
	t.Helper()
	if r, _ := take(t, n, true); r.Reply == nil {
		t.Fatalf("got %v, %v; want a reply", r.Problem, r.Err)
	}
	testutil.Eventually(t, "there is a stream", func() bool { return n.IdleStreams() > 0 })
}

func expectRemaining(t *testing.T, c *client.Client, want int64) {
	t.Helper()
	state, err := c.Peek(t.Context(), "api", "k")
	testutil.Must(t, err)
	testutil.Equal(t, "tokens left", state.Remaining, want)
}

func TestBatchesReuseAStreamAndAreSentOnlyIfTheyMayBegin(t *testing.T) {
	s, c := startServer(t)
	n := newNode(t, s.HTTPURL(), transport.Config{})
	for range 5 { // first as a request, then on the stream
		if r, _ := take(t, n, false); !errors.Is(r.Err, transport.ErrStopped) {
			t.Errorf("got %+v, want ErrStopped", r)
		}
		mustTake(t, n)
	}
	testutil.Equal(t, "streams", n.IdleStreams(), 1)
	expectRemaining(t, c, 95)

	s.Abort(nil)
	testutil.Eventually(t, "the stream has closed", func() bool { return n.IdleStreams() == 0 })
	testutil.Eventually(t, "a batch fails before it begins", func() bool {
		r, begun := take(t, n, true)
		return r.Err != nil && !begun
	})
}

func TestAStreamFollowsTokenChanges(t *testing.T) {
	s, admin := startServer(t)
	createToken := func(name string, role api.Role) string {
		created, err := admin.CreateToken(t.Context(), api.NewToken{Name: name, Role: role})
		testutil.Must(t, err)
		return created.Secret
	}
	admin = servertest.Client(t, s, client.WithToken(createToken("admin", api.RoleAdmin)))
	_, err := admin.SetAuth(t.Context(), true)
	testutil.Must(t, err)
	file := filepath.Join(t.TempDir(), "token")
	testutil.Must(t, os.WriteFile(file, []byte(createToken("first", api.RoleTake)), 0o600))
	n := newNode(t, s.HTTPURL(), transport.Config{TokenFile: file})
	mustTake(t, n)

	testutil.Must(t, os.WriteFile(file, []byte(createToken("second", api.RoleTake)), 0o600))
	testutil.Must(t, admin.RevokeToken(t.Context(), "first"))
	mustTake(t, n)
	testutil.Must(t, admin.RevokeToken(t.Context(), "second"))
	if r, _ := take(t, n, true); r.Problem == nil || r.Problem.Code != api.Unauthorized {
		t.Errorf("with a revoked token: got %+v, want the problem unauthorized", r)
	}
	expectRemaining(t, admin, 98)
}

// Some proxies pass on the node's offer, but not the client's request for a stream.
func TestARefusedStreamIsNotRequestedForEveryBatch(t *testing.T) {
	var upgrades atomic.Int64
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Upgrade") != "" {
			upgrades.Add(1)
		}
		w.Header().Set("Upgrade", wire.StreamProtocol)
	}))
	defer proxy.Close()
	n := newNode(t, proxy.URL, transport.Config{})
	take(t, n, true)
	testutil.Eventually(t, "a request for a stream", func() bool { return upgrades.Load() > 0 })
	for range 20 {
		take(t, n, true)
	}
	testutil.Equal(t, "requests for a stream", upgrades.Load(), 1)
}
