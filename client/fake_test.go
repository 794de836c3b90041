package client_test

import (
	"bytes"
	"cmp"
	"io"
	"net/http"
	"slices"
	"strconv"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/client/rltest"
	"github.com/rlstore/rlstore/internal/util/backoff"
	"github.com/rlstore/rlstore/internal/wire"
)

// fake is a cluster for tests of routing and retries. It puts three nodes, a leader and faults in front of an
// rltest store with apiPolicy. It is an [http.RoundTripper].
type fake struct {
	clusterID string // "" is that of the cluster
	t         *testing.T
	store     *rltest.Store
	urls      [3]string // of the nodes

	mu         sync.Mutex
	advertised [3]string   // the addresses that the cluster reports
	slots      api.SlotMap // the slot map that it reports
	leader     int         // of all shards; -1 is none
	term       uint64
	fault      func(node int, b *wire.Batch) fault
	received   []*wire.Batch
	forwarded  int // batches that a node was allowed to forward
	refreshes  int
}

// fault says how to disturb a batch. The steps happen in this order.
type fault struct {
	delay       time.Duration // wait this long, or until the client leaves
	problem     *api.Problem  // answer this, apply nothing
	refuseItems api.Code      // answer each operation with this error, apply nothing
	loseRequest bool          // break the connection, apply nothing
	loseReply   bool          // apply, then break the connection
}

var silence = fault{delay: time.Hour}

// rejection returns a fault that rejects the whole batch.
func rejection(code api.Code, retryAfter time.Duration) fault {
	p := api.NewProblem(code, "not now")
	p.RetryAfter = retryAfter
	return fault{problem: p}
}

var (
	storeSlots = api.EvenSlotMap(3)
	oldSlots   = api.SlotMap{Version: 1, Ranges: []api.SlotRange{{To: api.Slots - 1, Shard: 4}}} // wrong for every key
)

func newFake(t *testing.T) *fake {
	urls := [3]string{"http://n0", "http://n1", "http://n2"}
	return &fake{t: t, store: rltest.New(t, apiPolicy), urls: urls, advertised: urls, slots: storeSlots}
}

// withFake runs test in virtual time.
func withFake(t *testing.T, test func(*testing.T, *fake)) {
	synctest.Test(t, func(t *testing.T) { test(t, newFake(t)) })
}

// runWithFake is like withFake, for one case of a table.
func runWithFake(t *testing.T, name string, test func(*testing.T, *fake)) {
	t.Run(name, func(t *testing.T) { withFake(t, test) })
}

// client returns a client of all nodes.
func (f *fake) client(opts ...client.Option) *client.Client {
	return newClient(f.t, f.urls[:], slices.Insert(opts, 0, withTransport(f))...)
}

// locked calls change with the lock held.
func (f *fake) locked(change func()) {
	f.mu.Lock()
	defer f.mu.Unlock()
	change()
}

func (f *fake) setLeader(node int) { f.locked(func() { f.leader, f.term = node, f.term+1 }) }

// inject sets a function that chooses a fault for each batch. It is called with the lock held.
func (f *fake) inject(choose func(node int, b *wire.Batch) fault) {
	f.locked(func() { f.fault = choose })
}

// always disturbs all batches in the same way.
func (f *fake) always(ft fault) { f.inject(func(int, *wire.Batch) fault { return ft }) }

// next disturbs the next batches, one with each fault.
func (f *fake) next(faults ...fault) {
	f.inject(func(int, *wire.Batch) (ft fault) {
		if len(faults) > 0 {
			ft, faults = faults[0], faults[1:]
		}
		return ft
	})
}

// batches returns the batches that have arrived.
func (f *fake) batches() (list []*wire.Batch) {
	f.locked(func() { list = f.received })
	return list
}

// spent returns how many tokens were charged to key.
func (f *fake) spent(key string) int64 {
	s, err := f.store.Client().Peek(longDeadline(f.t), "api", key)
	if err != nil {
		f.t.Error(err)
	}
	return s.Limit - s.Remaining
}

func shardOf(key string) uint32 {
	i := slices.IndexFunc(storeSlots.Ranges, func(r api.SlotRange) bool { return api.Slot(key) <= r.To })
	return storeSlots.Ranges[i].Shard
}

// keyIn returns a key of a shard.
func keyIn(shard uint32) string {
	key := "k"
	for shardOf(key) != shard {
		key += "k"
	}
	return key
}

func (f *fake) RoundTrip(r *http.Request) (*http.Response, error) {
	switch node := slices.Index(f.urls[:], "http://"+r.URL.Host); {
	case node < 0:
		return nil, syscall.ECONNREFUSED
	case r.URL.Path == "/v1/cluster":
		return respond(f.cluster(node))
	case r.URL.Path == "/v1/take/batch":
		return f.serveBatch(node, r)
	}
	return f.store.RoundTrip(r)
}

func (f *fake) cluster(node int) api.Cluster {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.refreshes++
	c := api.Cluster{ClusterID: cmp.Or(f.clusterID, "rltest"), NodeID: strconv.Itoa(node), SlotMap: f.slots}
	for n, address := range f.advertised {
		c.Nodes = append(c.Nodes, api.ClusterNode{ID: strconv.Itoa(n), HTTP: address, Reachable: true})
	}
	for _, r := range f.slots.Ranges {
		c.Shards = append(c.Shards, api.ShardStatus{ID: r.Shard, Term: f.term, Leader: new(strconv.Itoa(f.leader))})
	}
	return c
}

func (f *fake) serveBatch(node int, r *http.Request) (*http.Response, error) {
	body, err := io.ReadAll(r.Body)
	if err != nil {
		return nil, err
	}
	b, err := wire.DecodeBatch(body)
	if err != nil {
		return respond(api.AsProblem(err))
	}
	ft := f.receive(node, b, r.Header.Get(api.HeaderForward) != "never")
	if err := backoff.Sleep(r.Context(), ft.delay); err != nil {
		return nil, err
	}
	switch {
	case ft.problem != nil:
		return respond(ft.problem)
	case ft.refuseItems != "":
		refused := wire.Result{Status: wire.StatusError, Code: ft.refuseItems}
		return respond(encodeReply(nil, slices.Repeat([]wire.Result{refused}, b.N)...))
	case ft.loseRequest:
		return nil, io.ErrUnexpectedEOF
	}
	r = r.Clone(r.Context())
	r.Body = io.NopCloser(bytes.NewReader(body))
	if resp, err := f.store.RoundTrip(r); !ft.loseReply {
		return resp, err
	}
	return nil, io.ErrUnexpectedEOF
}

// receive records a batch, and returns its fault. A node that can't reach the leader rejects the batch.
func (f *fake) receive(node int, b *wire.Batch, mayForward bool) (ft fault) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.received = append(f.received, b)
	if mayForward {
		f.forwarded++
	}
	if f.fault != nil {
		ft = f.fault(node, b)
	}
	if f.leader < 0 {
		ft.problem = rejection(api.NoLeader, time.Second).problem
	} else if node != f.leader && !mayForward && (ft.problem == nil || ft.problem.Leader == "") {
		ft.problem = api.NewProblem(api.NotLeader, "ask the leader")
		ft.problem.Leader = f.advertised[f.leader]
	}
	return ft
}

func encodeReply(sets [][]byte, results ...wire.Result) []byte {
	reply := wire.BeginReply(nil, len(results), api.Commit{Shard: 1, Index: 1})
	for i := range results {
		reply = wire.AppendResult(reply, &results[i])
	}
	return wire.FinishReply(reply, 0, sets)
}
