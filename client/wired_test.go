package client_test

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/fsm/catalogfsm"
	"github.com/rlstore/rlstore/httpapi"
	"github.com/rlstore/rlstore/internal/security/access"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/limiter"
	"github.com/rlstore/rlstore/limiter/guard"
	"github.com/rlstore/rlstore/limiter/memnode"
	"github.com/rlstore/rlstore/observe/activity"
	"github.com/rlstore/rlstore/observe/activity/denials"
)

// wired is three nodes with real HTTP servers and limiters, on connections in memory. So clients use their own pools and
// streams, in virtual time. The nodes share one set of state machines, whose policy "api" hardly refills.
type wired struct {
	t     *testing.T
	store *memnode.Node
	nodes [3]*wiredNode

	leader     atomic.Int64              // of all shards; -1 is none
	balanced   atomic.Int64              // the node that new connections to the host "balancer" reach
	impostor   atomic.Pointer[wiredNode] // if not nil, new connections to n0 reach it
	commitTime atomic.Pointer[func(shard uint32) time.Duration]
	latency    atomic.Pointer[func() time.Duration] // of each write, in either direction

	mu    sync.Mutex
	conns []*wiredConn
}

const wiredTokens = 1_000_000

var wiredURLs = []string{"http://n0", "http://n1", "http://n2"}

// withWired runs test in virtual time. Without streams, the nodes act as if a proxy blocked the upgrade.
func withWired(t *testing.T, hasStreams bool, test func(*testing.T, *wired)) {
	synctest.Test(t, func(t *testing.T) {
		store, err := memnode.New(memnode.Config{Shards: 3, Now: time.Now})
		testutil.Must(t, err)
		w := &wired{t: t, store: store}
		w.putPolicy("api", fmt.Sprintf("limits: [{rate: 1, per: 24h, burst: %d}]", wiredTokens))
		t.Cleanup(func() { time.Sleep(time.Minute) }) // late commits and answers
		for i := range w.nodes {
			w.nodes[i] = w.startNode(i, hasStreams)
		}
		test(t, w)
	})
}

// withBothNodes runs test with nodes that have streams, and with nodes that don't.
func withBothNodes(t *testing.T, test func(*testing.T, *wired)) {
	t.Run("streams", func(t *testing.T) { withWired(t, true, test) })
	t.Run("requests", func(t *testing.T) { withWired(t, false, test) })
}

func (w *wired) hasStreams() bool { return w.nodes[0].server.Calls != nil }

func (w *wired) change(cmd catalogfsm.Command) {
	_, err := w.store.Change(cmd)
	testutil.Must(w.t, err)
}

// addToken switches auth on, and adds a token whose secret is its name.
func (w *wired) addToken(name string) {
	hash := access.Hash(name)
	token := api.Token{Name: name, Role: api.RoleAdmin, CreatedAt: time.Now().UTC().Format(time.RFC3339)}
	w.change(catalogfsm.Command{PutToken: &catalogfsm.PutToken{Token: catalogfsm.Token{Hash: hash[:], Token: token}}})
	w.change(catalogfsm.Command{SetAuth: &catalogfsm.SetAuth{Enabled: true}})
}

func (w *wired) delayCommits(delay func(shard uint32) time.Duration) { w.commitTime.Store(&delay) }
func (w *wired) delayBytes(delay func() time.Duration)               { w.latency.Store(&delay) }

// spent returns how many tokens were charged to the keys.
func (w *wired) spent(keys ...string) (sum int64) {
	c := w.client()
	for _, key := range keys {
		sum += wiredTokens - remaining(w.t, c.Client, "api", key)
	}
	return sum
}

// wiredNode is a node of [wired]. It implements [limiter.Shards] and [net.Listener].
type wiredNode struct {
	*memnode.Node
	cluster  *wired
	number   int
	limiter  *limiter.Limiter
	server   *httpapi.Server
	handler  http.Handler
	activity *activity.Cluster
	metrics  *prometheus.Registry
	incoming chan net.Conn
	closed   chan struct{}
	close    func()

	cannotServe atomic.Bool
	isRemoved   atomic.Bool
	frozenUntil atomic.Pointer[time.Time]
	reports     atomic.Int64 // of the cluster's state
}

func (w *wired) startNode(number int, hasStreams bool) *wiredNode {
	n := &wiredNode{Node: w.store, cluster: w, number: number, incoming: make(chan net.Conn), closed: make(chan struct{})}
	n.close = sync.OnceFunc(func() { close(n.closed) })
	log := slog.New(slog.DiscardHandler)
	n.metrics = prometheus.NewRegistry()
	recorder := activity.NewRecorder(activity.Config{
		LimitSet: n.LimitSet, Registerer: n.metrics, Denials: denials.NewLog(w.t.TempDir(), 1<<20),
	})
	n.activity = &activity.Cluster{NodeID: strconv.Itoa(number), Recorder: recorder}
	n.limiter = limiter.New(limiter.Config{Catalog: n, Shards: n, Logger: log, Recorder: recorder, AllowInline: true})
	handler := httpapi.New(httpapi.Config{
		Limiter: n.limiter, Catalog: w.store, Guard: guard.New(w.store, nil), Logger: log, Activity: n.activity,
		Cluster: n.report, ClusterID: func() string { return "memory" },
		Ready: func() []api.ReadinessCheck { return []api.ReadinessCheck{{OK: n.canServe()}} },
	})
	n.handler = handler
	n.server = httpapi.NewServer(handler, log)
	n.server.CanServe = n.canServe
	if hasStreams {
		n.server.Calls = handler
	}
	go n.server.Serve(n)
	w.t.Cleanup(n.limiter.Close)
	w.t.Cleanup(n.server.Close)
	return n
}

// roundTrip serves a request without a connection.
func (n *wiredNode) roundTrip(r *http.Request) *http.Response {
	in := httptest.NewRequestWithContext(r.Context(), r.Method, r.URL.String(), r.Body)
	in.Header = r.Header
	recorder := httptest.NewRecorder()
	n.handler.ServeHTTP(recorder, in)
	return recorder.Result()
}

func (n *wiredNode) canServe() bool { return !n.cannotServe.Load() && n.cluster.leader.Load() >= 0 }

func (n *wiredNode) CheckMembership() error {
	if n.isRemoved.Load() {
		return catalogfsm.ErrRemoved
	}
	return nil
}

// freeze makes the node take connections, but neither read nor write for a while.
func (n *wiredNode) freeze(d time.Duration) { n.frozenUntil.Store(new(time.Now().Add(d))) }

func (n *wiredNode) report() api.Cluster {
	n.reports.Add(1)
	c := n.Node.Cluster()
	c.NodeID, c.Nodes = strconv.Itoa(n.number), nil
	for i, url := range wiredURLs {
		c.Nodes = append(c.Nodes, api.ClusterNode{ID: strconv.Itoa(i), HTTP: url, Reachable: true})
	}
	for i := range c.Shards {
		c.Shards[i].Leader = new(strconv.FormatInt(n.cluster.leader.Load(), 10))
	}
	return c
}

func (n *wiredNode) Leader(uint32) limiter.Leader {
	leader := int(n.cluster.leader.Load())
	if leader < 0 {
		return limiter.Leader{}
	}
	return limiter.Leader{MemberID: strconv.Itoa(leader), HTTP: wiredURLs[leader], Local: leader == n.number, Known: true}
}

func (n *wiredNode) Submit(shard uint32, p *limiter.Proposal) {
	go func() {
		if delay := n.cluster.commitTime.Load(); delay != nil {
			time.Sleep((*delay)(shard))
		}
		n.Node.Submit(shard, p)
	}()
}

func (n *wiredNode) Forward(ctx context.Context, memberID string, shard uint32, batch []byte) ([]byte, error) {
	return n.cluster.nodes[memberID[0]-'0'].limiter.DoForwarded(ctx, shard, batch)
}

func (n *wiredNode) Accept() (net.Conn, error) {
	select {
	case conn := <-n.incoming:
		return conn, nil
	case <-n.closed:
		return nil, net.ErrClosed
	}
}

func (n *wiredNode) Close() error   { n.close(); return nil }
func (n *wiredNode) Addr() net.Addr { return &net.UnixAddr{} }

// wiredClient is a client, with counts of what it costs the nodes.
type wiredClient struct {
	*client.Client
	dials    atomic.Int64 // attempts to connect
	opened   atomic.Int64 // connections
	open     atomic.Int64
	mostOpen atomic.Int64
	requests atomic.Int64 // and calls
}

func (w *wired) client(opts ...client.Option) *wiredClient { return w.clientOf(wiredURLs, opts...) }

// balancedClient returns a client that knows only a load balancer.
func (w *wired) balancedClient(opts ...client.Option) *wiredClient {
	return w.clientOf([]string{"http://balancer"}, append(opts, client.WithOnlyEndpoints())...)
}

func (w *wired) clientOf(endpoints []string, opts ...client.Option) *wiredClient {
	c := new(wiredClient)
	dial := func(_ context.Context, _, address string) (net.Conn, error) { return w.dial(c, address) }
	c.Client = newClient(w.t, endpoints, append(opts, client.WithDial(dial), client.WithPlainToken())...)
	return c
}

func (w *wired) dial(c *wiredClient, address string) (net.Conn, error) {
	c.dials.Add(1)
	node := w.nodes[w.balanced.Load()]
	if address != "balancer:80" {
		node = w.nodes[address[1]-'0']
	}
	if address == "n0:80" {
		node = cmp.Or(w.impostor.Load(), node)
	}
	near, nearWire := net.Pipe()
	far, farWire := net.Pipe()
	select {
	case node.incoming <- far:
	case <-node.closed:
		return nil, syscall.ECONNREFUSED
	}
	conn := &wiredConn{Conn: near, wire: nearWire, node: node, client: c}
	go conn.carry(nearWire, farWire, false)
	go conn.carry(farWire, nearWire, true)
	c.opened.Add(1)
	w.mu.Lock()
	defer w.mu.Unlock()
	c.mostOpen.Store(max(c.mostOpen.Load(), c.open.Add(1)))
	w.conns = append(w.conns, conn)
	return conn, nil
}

// eachConn calls f for the connections so far.
func (w *wired) eachConn(f func(*wiredConn)) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, conn := range w.conns {
		f(conn)
	}
}

// wiredConn is the client's end of a connection.
type wiredConn struct {
	net.Conn
	wire   net.Conn // the network's end
	node   *wiredNode
	client *wiredClient

	isForgotten  atomic.Bool // by a firewall, which drops its bytes
	hasLostBytes atomic.Bool // since it was forgotten
	losesAnswer  atomic.Bool // it breaks when the node next sends something
	isClosed     atomic.Bool
	isStream     atomic.Bool
	isForAdmin   atomic.Bool // it has fetched a policy, so it belongs to the pool for administrative requests
	writes       atomic.Int64
}

func (c *wiredConn) Write(p []byte) (int, error) {
	if c.isStream.Load() || bytes.Contains(p, []byte(" HTTP/1.1\r\n")) {
		c.client.requests.Add(1)
	}
	if bytes.HasPrefix(p, []byte("GET /v1/policies")) {
		c.isForAdmin.Store(true)
	}
	c.writes.Add(1)
	return c.Conn.Write(p)
}

func (c *wiredConn) Close() error {
	if !c.isClosed.Swap(true) {
		c.client.open.Add(-1)
	}
	return c.Conn.Close()
}

// reset breaks the connection. The node still receives what the client has sent.
func (c *wiredConn) reset() { c.wire.Close() }

// carry is one direction of the network. Like a kernel, it buffers what the receiver hasn't read.
func (c *wiredConn) carry(from, to net.Conn, isAnswer bool) {
	type segment struct {
		data []byte
		at   time.Time
	}
	segments := make(chan segment, 256)
	defer close(segments)
	go func() {
		for s := range segments {
			time.Sleep(time.Until(s.at))
			if until := c.node.frozenUntil.Load(); until != nil {
				time.Sleep(time.Until(*until))
			}
			to.Write(s.data)
		}
		to.Close()
	}()
	for buffer := make([]byte, 4096); ; {
		n, err := from.Read(buffer)
		if err != nil || isAnswer && c.losesAnswer.Load() {
			from.Close()
			return
		}
		if bytes.HasPrefix(buffer[:n], []byte("HTTP/1.1 101")) {
			c.isStream.Store(true)
		}
		s := segment{slices.Clone(buffer[:n]), time.Now()}
		if latency := c.node.cluster.latency.Load(); latency != nil {
			s.at = s.at.Add((*latency)())
		}
		if !c.isForgotten.Load() {
			segments <- s
		} else {
			c.hasLostBytes.Store(true)
		}
	}
}
