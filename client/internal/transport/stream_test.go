package transport_test

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/client/internal/transport"
	"github.com/rlstore/rlstore/client/rltest"
	"github.com/rlstore/rlstore/httpapi"
	"github.com/rlstore/rlstore/internal/batcher"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/internal/util/background"
	"github.com/rlstore/rlstore/internal/wire"
)

// testServer is a node's HTTP server in front of a store in memory. Its policy "api" has 100 tokens per key.
type testServer struct {
	*httpapi.Server
	*rltest.Store
	addr     string
	writing  sync.RWMutex // lock it to hold back all responses
	accepted atomic.Int64 // connections
}

func startServer(t *testing.T) *testServer {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	testutil.Must(t, err)
	store := rltest.New(t, "{name: api, limits: [{rate: 1, per: 1h, burst: 100}]}")
	s := &testServer{Store: store, addr: l.Addr().String()}
	s.Server = httpapi.NewServer(s.Store, slog.New(slog.DiscardHandler))
	go s.Serve(gatedListener{l, s})
	t.Cleanup(s.Server.Close)
	return s
}

type gatedListener struct {
	net.Listener
	server *testServer
}

func (l gatedListener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	l.server.accepted.Add(1)
	return gatedConn{c, &l.server.writing}, err
}

type gatedConn struct {
	net.Conn
	gate *sync.RWMutex
}

func (c gatedConn) Write(b []byte) (int, error) {
	c.gate.RLock()
	defer c.gate.RUnlock()
	return c.Conn.Write(b)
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

func takeBatch() []byte {
	var b wire.Batch
	b.Add(wire.Op{PolicyIndex: b.AddPolicy("api"), Key: "k", Cost: 1})
	return wire.AppendBatch(nil, &b)
}

// take sends a batch with one take. begin is the result of [batcher.Request.Begin].
func take(ctx context.Context, n *transport.Node, begin bool) (_ *wire.Reply, begun bool, _ error) {
	var asked atomic.Bool
	request := batcher.Request{Body: takeBatch(), Begin: func() bool { asked.Store(true); return begin }}
	r, err := n.Send(ctx, request, transport.NoForward)
	return r, asked.Load(), err
}

// mustTake makes a take, and waits until there is a stream for the next one.
func mustTake(t *testing.T, n *transport.Node) {
	t.Helper()
	_, _, err := take(t.Context(), n, true)
	testutil.Must(t, err)
	testutil.Eventually(t, "there is a stream", func() bool { return n.IdleStreams() > 0 })
}

func wantRemaining(t *testing.T, c *client.Client, want int64) {
	t.Helper()
	state, err := c.Peek(t.Context(), "api", "k")
	testutil.Must(t, err)
	testutil.Equal(t, "tokens left", state.Remaining, want)
}

func TestBatchesReuseAStreamAndAreSentOnlyIfTheyMayBegin(t *testing.T) {
	s := startServer(t)
	n := newNode(t, s.addr, transport.Config{})
	for range 5 { // first as a request, then on the stream
		if _, _, err := take(t.Context(), n, false); !errors.Is(err, batcher.ErrStopped) {
			t.Errorf("got %v, want ErrStopped", err)
		}
		mustTake(t, n)
	}
	testutil.Equal(t, "streams", n.IdleStreams(), 1)
	wantRemaining(t, s.Client(), 95)

	s.Server.Close()
	testutil.Eventually(t, "the stream has closed", func() bool { return n.IdleStreams() == 0 })
	testutil.Eventually(t, "a batch fails before it begins", func() bool {
		_, begun, err := take(t.Context(), n, true)
		return err != nil && !begun
	})
}

// Frames have no ids, so a stream that was interrupted must not be used again.
func TestALateReplyDoesNotReachTheNextBatch(t *testing.T) {
	s := startServer(t)
	n := newNode(t, s.addr, transport.Config{})
	mustTake(t, n)
	s.writing.Lock()
	ctx, cancel := context.WithCancel(t.Context())
	late := make(chan error)
	go func() {
		_, _, err := take(ctx, n, true)
		late <- err
	}()
	c := s.Client()
	testutil.Eventually(t, "the second take is charged", func() bool {
		state, _ := c.Peek(t.Context(), "api", "k")
		return state.Remaining == 98
	})
	cancel()
	if <-late == nil {
		t.Error("the canceled batch got a reply")
	}
	s.writing.Unlock()

	r, _, err := take(t.Context(), n, true)
	testutil.Must(t, err)
	var res wire.Result
	_, err = r.Next(&res)
	testutil.Must(t, err)
	testutil.Equal(t, "tokens left after the third take", res.Limits[0].Remaining, 97)
}

func TestAStreamFollowsTokenChanges(t *testing.T) {
	s := startServer(t)
	admin := s.Client(client.WithToken(s.Token(api.RoleAdmin)))
	createToken := func(name string) string {
		created, err := admin.CreateToken(t.Context(), api.NewToken{Name: name, Role: api.RoleTake})
		testutil.Must(t, err)
		return created.Secret
	}
	file := filepath.Join(t.TempDir(), "token")
	testutil.Must(t, os.WriteFile(file, []byte(createToken("first")), 0o600))
	n := newNode(t, s.addr, transport.Config{TokenFile: file})
	mustTake(t, n)

	testutil.Must(t, os.WriteFile(file, []byte(createToken("second")), 0o600))
	testutil.Must(t, admin.RevokeToken(t.Context(), "first"))
	mustTake(t, n)
	testutil.Must(t, admin.RevokeToken(t.Context(), "second"))
	if _, _, err := take(t.Context(), n, true); api.AsProblem(err).Code != api.Unauthorized {
		t.Errorf("with a revoked token: got %v, want the problem unauthorized", err)
	}
	wantRemaining(t, admin, 98)
}

// A stream ends when its token is rejected, so each batch would cost the node a new connection.
func TestARejectedTokenOpensNoStreams(t *testing.T) {
	s := startServer(t)
	s.Token(api.RoleAdmin) // enables auth
	n := newNode(t, s.addr, transport.Config{Token: "wrong"})
	for range 200 {
		if _, _, err := take(t.Context(), n, true); api.AsProblem(err).Code != api.Unauthorized {
			t.Fatalf("got %v, want the problem unauthorized", err)
		}
	}
	if got := s.accepted.Load(); got > 10 {
		t.Errorf("200 rejected batches opened %d connections", got)
	}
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
	take(t.Context(), n, true)
	testutil.Eventually(t, "a request for a stream", func() bool { return upgrades.Load() > 0 })
	for range 20 {
		take(t.Context(), n, true)
	}
	testutil.Equal(t, "requests for a stream", upgrades.Load(), 1)
}
