package client_test

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/client/rltest"
	"github.com/rlstore/rlstore/internal/wire"
)

// fake is a cluster for tests of routing and retries. Unlike rltest, it has several nodes, leaders and slots
// that move, and faults for single batches. It has no limits: it allows every take, and counts the tokens.
// All other requests go to an rltest store.
type fake struct {
	store *rltest.Store
	nodes []*httptest.Server
	local map[string]http.Handler // by host; see newInMemoryFake

	mu      sync.Mutex
	slots   api.SlotMap
	shards  map[uint32]*fakeShard
	charged map[string]int64 // tokens by key
	full    bool             // the shards refuse each operation as overloaded

	batches   int // number of batches received
	direct    int // batches that must not be forwarded
	refreshes int // number of GET /v1/cluster
	fault     func(node int, b *wire.Batch) *fault

	advertised map[int]string // addresses of nodes, if not their own

	// handleBatch may be set to answer batches. It reports whether it has done so.
	handleBatch func(w http.ResponseWriter, b *wire.Batch) bool
}

type fakeShard struct {
	leader   int // index of the node; -1 is none
	term     uint64
	index    uint64
	sessions map[[16]byte]*fakeSession
}

type fakeSession struct {
	acked   uint64
	replies map[uint64][]byte
}

// fault says how to disturb a batch. The steps happen in this order.
type fault struct {
	wait        <-chan struct{} // wait until this is closed or the client leaves
	problem     *api.Problem    // answer this, apply nothing
	loseRequest bool            // break the connection, apply nothing
	then        func()          // called after applying
	loseReply   bool            // apply, then break the connection
}

// newFake starts a cluster whose nodes are HTTP servers.
func newFake(t testing.TB, nodes int, shards uint32) *fake {
	f := newFakeWithoutNodes(t, nodes, shards)
	for n := range nodes {
		s := httptest.NewServer(f.handler(n))
		f.nodes = append(f.nodes, s)
		t.Cleanup(func() {
			s.CloseClientConnections()
			s.Close()
		})
	}
	return f
}

// newInMemoryFake is like newFake, but without a network, for tests with testing/synctest.
func newInMemoryFake(t testing.TB, nodes int, shards uint32) *fake {
	f := newFakeWithoutNodes(t, nodes, shards)
	f.local = map[string]http.Handler{}
	for n := range nodes {
		f.nodes = append(f.nodes, &httptest.Server{URL: "http://" + nodeID(n)})
		f.local[nodeID(n)] = f.handler(n)
	}
	return f
}

func newFakeWithoutNodes(t testing.TB, nodes int, shards uint32) *fake {
	f := &fake{
		slots:   api.EvenSlotMap(shards),
		shards:  map[uint32]*fakeShard{},
		charged: map[string]int64{},
		store:   rltest.New(t, apiPolicy),
	}
	for s := uint32(0); s <= shards; s++ {
		f.shards[s] = &fakeShard{leader: int(s) % nodes, term: 1, sessions: map[[16]byte]*fakeSession{}}
	}
	return f
}

// RoundTrip implements [http.RoundTripper], for the nodes of newInMemoryFake.
func (f *fake) RoundTrip(r *http.Request) (*http.Response, error) {
	if r.Body != nil {
		body, err := io.ReadAll(r.Body)
		if err != nil {
			return nil, err
		}
		r = r.Clone(r.Context())
		r.Body = io.NopCloser(bytes.NewReader(body))
	}
	w, done := httptest.NewRecorder(), make(chan error, 1)
	go func() {
		defer func() {
			if recover() != nil {
				done <- io.ErrUnexpectedEOF
			}
		}()
		f.local[r.URL.Host].ServeHTTP(w, r)
		done <- nil
	}()
	select {
	case err := <-done:
		if err != nil {
			return nil, err
		}
		return w.Result(), nil
	case <-r.Context().Done():
		return nil, r.Context().Err()
	}
}

// client returns a client of all nodes, closed at the end of the test.
func (f *fake) client(t testing.TB, opts ...client.Option) *client.Client {
	t.Helper()
	var urls []string
	for _, s := range f.nodes {
		urls = append(urls, s.URL)
	}
	if f.local != nil {
		opts = slices.Insert(opts, 0, withTransport(f))
	}
	return newClient(t, urls, opts...)
}

// locked calls change with the lock held.
func (f *fake) locked(change func()) {
	f.mu.Lock()
	defer f.mu.Unlock()
	change()
}

// setLeader makes node the leader of shard. -1 means no leader.
func (f *fake) setLeader(shard uint32, node int) {
	f.locked(func() {
		f.shards[shard].leader = node
		f.shards[shard].term++
	})
}

// inject sets a function that chooses a fault for each batch.
func (f *fake) inject(fault func(node int, b *wire.Batch) *fault) {
	f.locked(func() { f.fault = fault })
}

// spent returns how many tokens were charged to key.
func (f *fake) spent(key string) (n int64) {
	f.locked(func() { n = f.charged[key] })
	return n
}

// batchCount returns how many batches arrived.
func (f *fake) batchCount() (n int) {
	f.locked(func() { n = f.batches })
	return n
}

func (f *fake) shardOf(key string) uint32 {
	slot := api.Slot(key)
	i := slices.IndexFunc(f.slots.Ranges, func(r api.SlotRange) bool { return slot <= r.To })
	return f.slots.Ranges[i].Shard
}

// keyIn returns a key of a shard. Each n gives a different key.
func (f *fake) keyIn(shard uint32, n int) string {
	for i := 0; ; i++ {
		key := fmt.Sprintf("user:%d:%d", n, i)
		if f.shardOf(key) == shard {
			return key
		}
	}
}

func (f *fake) handler(node int) http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("POST /v1/take/batch", func(w http.ResponseWriter, r *http.Request) { f.serveBatch(node, w, r) })
	mux.HandleFunc("GET /v1/cluster", func(w http.ResponseWriter, r *http.Request) { f.serveCluster(node, w) })
	mux.Handle("/v1/", f.store)
	return mux
}

func (f *fake) serveCluster(node int, w http.ResponseWriter) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.refreshes++
	c := api.Cluster{ClusterID: "fake", NodeID: nodeID(node), SlotMap: f.slots}
	for n := range f.nodes {
		c.Nodes = append(c.Nodes, api.ClusterNode{ID: nodeID(n), HTTP: f.address(n), Reachable: true})
	}
	for n, s := range f.shards {
		st := api.ShardStatus{ID: n, Term: s.term}
		if s.leader >= 0 {
			leader := nodeID(s.leader)
			st.Leader = &leader
		}
		c.Shards = append(c.Shards, st)
	}
	json.NewEncoder(w).Encode(c)
}

// address returns the base URL that the cluster reports for a node.
func (f *fake) address(node int) string {
	if a, ok := f.advertised[node]; ok {
		return a
	}
	return f.nodes[node].URL
}

func nodeID(node int) string { return "n" + strconv.Itoa(node+1) }

func (f *fake) serveBatch(node int, w http.ResponseWriter, r *http.Request) {
	body, err := io.ReadAll(r.Body)
	if err != nil {
		return
	}
	if r.Header.Get("Content-Type") != api.MediaBatch {
		writeProblem(w, api.NewProblem(api.UnsupportedMediaType, "not a batch"))
		return
	}
	b, err := wire.DecodeBatch(body)
	if err != nil {
		writeProblem(w, api.AsProblem(err))
		return
	}
	direct := r.Header.Get(api.HeaderForward) == "never"
	f.mu.Lock()
	f.batches++
	if direct {
		f.direct++
	}
	inject := f.fault
	f.mu.Unlock()
	var ft fault
	if inject != nil {
		if x := inject(node, b); x != nil {
			ft = *x
		}
	}
	if ft.wait != nil {
		select {
		case <-ft.wait:
		case <-r.Context().Done():
			return
		}
	}
	if f.handleBatch != nil && f.handleBatch(w, b) {
		return
	}
	if ft.loseRequest {
		panic(http.ErrAbortHandler)
	}
	p := ft.problem
	var reply []byte
	if p == nil {
		f.mu.Lock()
		reply, p = f.decide(node, b, direct)
		f.mu.Unlock()
	}
	if ft.then != nil {
		ft.then()
	}
	if ft.loseReply {
		panic(http.ErrAbortHandler)
	}
	if p != nil {
		writeProblem(w, p)
		return
	}
	w.Header().Set("Content-Type", api.MediaBatch)
	w.Write(reply)
}

// decide checks that a batch has reached the right node, and applies it unless it is a duplicate. f.mu is held.
func (f *fake) decide(node int, b *wire.Batch, direct bool) ([]byte, *api.Problem) {
	var shard uint32
	for _, op := range b.All() {
		s := f.shardOf(op.Key)
		if shard != 0 && s != shard {
			return nil, api.NewProblem(api.CrossShard, "shards %d and %d", shard, s)
		}
		shard = s
	}
	sh := f.shards[shard]
	switch {
	case sh.leader < 0:
		p := api.NewProblem(api.NoLeader, "shard %d", shard)
		p.RetryAfter = time.Second
		return nil, p
	case direct && sh.leader != node:
		p := api.NewProblem(api.NotLeader, "shard %d", shard)
		p.Leader, p.Shard, p.SlotMapVersion = f.address(sh.leader), &shard, f.slots.Version
		return nil, p
	case b.Session.Seq == 0:
		return f.apply(shard, b), nil
	}

	session := sh.sessions[b.Session.ID]
	if session == nil {
		session = &fakeSession{replies: map[uint64][]byte{}}
		sh.sessions[b.Session.ID] = session
	}
	if b.Session.Seq <= session.acked {
		reply := wire.BeginReply(nil, b.N, api.Commit{Shard: shard})
		for range b.N {
			reply = wire.AppendResult(reply, &wire.Result{Status: wire.StatusError, Code: api.SessionStale})
		}
		return wire.FinishReply(reply, 0, nil), nil
	}
	session.acked = max(session.acked, b.Session.Acked)
	if reply := slices.Clone(session.replies[b.Session.Seq]); reply != nil {
		wire.MarkReplayed(reply)
		return reply, nil
	}
	reply := f.apply(shard, b)
	session.replies[b.Session.Seq] = reply
	return reply, nil
}

// apply charges the takes of a batch, and returns the reply. f.mu is held.
func (f *fake) apply(shard uint32, b *wire.Batch) []byte {
	f.shards[shard].index++
	reply := wire.BeginReply(nil, b.N, api.Commit{Shard: shard, Index: f.shards[shard].index})
	for _, op := range b.All() {
		res := wire.Result{Status: wire.StatusState, Limits: make([]wire.LimitValues, 1)}
		if f.full {
			res = wire.Result{Status: wire.StatusError, Code: api.Overloaded, Detail: "full"}
		} else if op.Kind == wire.Take {
			res.Status = wire.StatusAllowed
			f.charged[strings.Clone(op.Key)] += op.Cost
		}
		reply = wire.AppendResult(reply, &res)
	}
	set := wire.SetInfo{Policy: "api", Revision: 1, Limits: []wire.LimitInfo{{Name: "burst", Rate: 1, PerNS: 1, Burst: 1}}}
	return wire.FinishReply(reply, 0, [][]byte{wire.AppendSetInfo(nil, &set)})
}
