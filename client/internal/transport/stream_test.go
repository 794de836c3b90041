package transport_test

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client/internal/transport"
	"github.com/rlstore/rlstore/fsm/catalogfsm"
	"github.com/rlstore/rlstore/httpapi"
	"github.com/rlstore/rlstore/internal/pipeline/batcher"
	"github.com/rlstore/rlstore/internal/policy/policydoc"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/internal/util/background"
	"github.com/rlstore/rlstore/internal/wire"
	"github.com/rlstore/rlstore/limiter"
	"github.com/rlstore/rlstore/limiter/guard"
	"github.com/rlstore/rlstore/limiter/memnode"
)

// startServer starts a node's HTTP server in front of a store in memory. It counts the batches that reach a shard.
func startServer(t *testing.T) (server *httpapi.Server, address string, batches *atomic.Int64) {
	store, err := memnode.New(memnode.Config{Shards: 1, Now: time.Now})
	testutil.Must(t, err)
	shards, log := &countingShards{Node: store}, slog.New(slog.DiscardHandler)
	door := limiter.New(limiter.Config{Catalog: store, Shards: shards, Logger: log})
	t.Cleanup(door.Close)
	doc, _ := policydoc.Parse([]byte("limits: [{rate: 100, per: 1h}]"), "api")
	_, err = store.Change(catalogfsm.Command{PutPolicy: &catalogfsm.PutPolicy{Policy: doc}})
	testutil.Must(t, err)
	handler := httpapi.New(httpapi.Config{
		Limiter: door, Catalog: store, Guard: guard.New(store, nil), Logger: log,
		Cluster: store.Cluster,
	})
	server = httpapi.NewServer(handler, log)
	server.Calls = handler
	l, err := net.Listen("tcp", "127.0.0.1:0")
	testutil.Must(t, err)
	go server.Serve(l)
	t.Cleanup(server.Close)
	return server, l.Addr().String(), &shards.batches
}

type countingShards struct {
	*memnode.Node
	batches atomic.Int64
}

func (s *countingShards) Submit(shard uint32, p *limiter.Proposal) {
	s.batches.Add(1)
	s.Node.Submit(shard, p)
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

func TestBatchesAreSentOnlyIfTheyMayBegin(t *testing.T) {
	server, address, batches := startServer(t)
	n := newNode(t, address, transport.Config{})
	for range 5 { // first as a request, then on the stream
		if _, _, err := take(t.Context(), n, false); !errors.Is(err, batcher.ErrStopped) {
			t.Errorf("got %v, want ErrStopped", err)
		}
		_, _, err := take(t.Context(), n, true)
		testutil.Must(t, err)
		testutil.Equal(t, "there is a stream", n.HasStream(), true)
	}
	testutil.Equal(t, "batches", batches.Load(), 5)

	server.Close()
	testutil.Eventually(t, "the stream has closed", func() bool { return !n.HasStream() })
	if _, begun, err := take(t.Context(), n, true); err == nil || begun {
		t.Errorf("got %v (begun: %t), want an error before the batch begins", err, begun)
	}
}

func TestAGatewaysPlain404IsAnOutageEvenIfAllBatchesHaveUsedAStream(t *testing.T) {
	server, address, _ := startServer(t)
	gateway := httptest.NewServer(http.NotFoundHandler())
	defer gateway.Close()
	var target atomic.Pointer[string]
	target.Store(&address)
	n := newNode(t, "127.0.0.1", transport.Config{Dial: func(_ context.Context, network, _ string) (net.Conn, error) {
		return net.Dial(network, *target.Load())
	}})
	_, err := n.Version(t.Context())
	testutil.Must(t, err)
	_, _, err = take(t.Context(), n, true)
	testutil.Must(t, err)
	target.Store(new(gateway.Listener.Addr().String()))
	server.Close()
	testutil.Eventually(t, "the stream has closed", func() bool { return !n.HasStream() })
	_, _, err = take(t.Context(), n, true)
	testutil.Equal(t, "the problem", api.AsProblem(err).Code, api.NoLeader)
}

func TestAttemptsToConnectBackOff(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var dials atomic.Int64
		n := newNode(t, "n0", transport.Config{Dial: func(context.Context, string, string) (net.Conn, error) {
			dials.Add(1)
			return nil, syscall.ECONNREFUSED
		}})
		for range 1000 {
			_, _, err := take(t.Context(), n, true)
			testutil.ErrorIs(t, "a batch", err, syscall.ECONNREFUSED)
			time.Sleep(time.Millisecond)
		}
		testutil.Between(t, "attempts in a second", dials.Load(), 5, 15)
	})
}

func TestImpatientCallersWaitForOneHandshake(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var dials atomic.Int64
		n := newNode(t, "n0", transport.Config{Dial: func(ctx context.Context, _, _ string) (net.Conn, error) {
			dials.Add(1)
			<-ctx.Done()
			return nil, ctx.Err()
		}})
		for range 100 {
			ctx, cancel := context.WithTimeout(t.Context(), 10*time.Millisecond)
			take(ctx, n, true)
			cancel()
		}
		testutil.Equal(t, "handshakes", dials.Load(), 1)
	})
}

// Some proxies pass on the node's offer, but not the client's request for a stream.
func TestARefusedStreamIsNotRequestedForEveryBatch(t *testing.T) {
	var upgrades atomic.Int64
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Upgrade") != "" {
			upgrades.Add(1)
		}
		w.Header().Set("Upgrade", wire.CallProtocol)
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
