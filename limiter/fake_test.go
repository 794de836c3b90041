package limiter

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm"
	"github.com/rlstore/rlstore/fsm/header"
	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/policy/policydoc"
	"github.com/rlstore/rlstore/internal/wire"
	"github.com/rlstore/rlstore/observe/activity"
)

// fakeCluster has the nodes n1 to n3 and three shards with real state machines, but without
// Raft. Tests choose the leaders and script faults. It can't use package memnode, which imports this one.
type fakeCluster struct {
	t          testing.TB
	n1, n2, n3 *fakeNode // at first, each leads the shard with its number
	nodes      map[string]*fakeNode
	sets       map[string]*policy.Set // the catalog
	moved      map[string]bool        // see Catalog.HasMoved
	waiting    int                    // the length of every shard's queue
	splits     atomic.Uint64          // only raises the version of the slot map

	catalogMu sync.RWMutex // for sets and moved, so that putPolicy can run during a request

	mu       sync.Mutex
	leader   map[uint32]string
	changed  map[uint32]time.Time // when setLeader was last called
	next     [4]context.Context   // by shard; see Leader.Next
	announce [4]func()
	machines map[uint32]*machine
	faults   map[uint32][]fault // for the next proposals of each shard
	submits  int                // number of calls of Submit
	forwards int
	last     *Proposal
}

// fakeNode is one node. It implements the limiter's Shards and Catalog.
type fakeNode struct {
	*fakeCluster
	*Limiter
	id       string
	registry *prometheus.Registry

	removed     atomic.Bool
	outdated    atomic.Bool // its copy of the catalog
	replaying   atomic.Bool // that copy is from before a restart
	lacksPolicy string      // that copy doesn't have this policy

	wrongLeader map[uint32]string // by shard; each lasts until the next hop
}

// fault is what happens to one proposal.
type fault string

const (
	noFault          fault = ""
	refusedInternal  fault = "an error that is not a problem"
	refusedByMachine fault = "each operation fails"
	unknownApplied   fault = "applied, but reported as unknown"
	neverClaimed     fault = "stays in the queue"
	claimedForever   fault = "leaves the queue, but gets no reply"
	appliedInSilence fault = "applied, but gets no reply"
	overQuota        fault = "the caller has no memory left"

	// These fail with a problem, and apply nothing.
	refusedNotLeader  = fault(api.NotLeader)
	refusedNoLeader   = fault(api.NoLeader)
	refusedDraining   = fault(api.Draining)
	refusedOverloaded = fault(api.Overloaded)
	unknownLost       = fault(api.OutcomeUnknown)

	slowCommit     fault = "slow commit"      // succeeds after 2 ms
	verySlowCommit fault = "very slow commit" // succeeds after 3 s
)

var testPolicies = map[string]string{
	"api":    "limits: [{rate: 100, per: 1s}]",
	"small":  "limits: [{rate: 3, per: 1s}]",
	"two":    "limits: [{name: a, rate: 50, per: 1s}, {name: b, rate: 20, per: 1s}]",
	"open":   "{limits: [{rate: 3, per: 1s}], on_unavailable: open}",
	"local":  "{limits: [{rate: 3, per: 1h}], on_unavailable: local}",
	"soft":   "{limits: [{rate: 100, per: 1h}], mode: soft, sync_interval: 1s}",
	"leased": "{limits: [{rate: 100, per: 1h}], mode: leased, lease_ttl: 5s}",
}

var shardOf, _ = api.EvenSlotMap(3).Table()

func newFakeCluster(t testing.TB) *fakeCluster {
	c := &fakeCluster{
		t: t, nodes: map[string]*fakeNode{}, sets: map[string]*policy.Set{}, leader: map[uint32]string{},
		changed: map[uint32]time.Time{}, machines: map[uint32]*machine{}, faults: map[uint32][]fault{},
	}
	for name, doc := range testPolicies {
		c.putPolicy(name, doc)
	}
	for shard := uint32(1); shard <= 3; shard++ {
		n := &fakeNode{fakeCluster: c, id: fmt.Sprint("n", shard), wrongLeader: map[uint32]string{}}
		n.registry = prometheus.NewRegistry()
		n.Limiter = New(Config{
			Catalog: n, Shards: n, AllowInline: true, Logger: slog.New(slog.DiscardHandler), Registerer: n.registry,
			Recorder: activity.NewRecorder(activity.Config{LimitSet: n.LimitSet, Registerer: n.registry}),
			FlushOnPeers: func(ctx context.Context, keys []Key) {
				for _, peer := range c.nodes {
					if peer != n {
						peer.Flush(ctx, keys)
					}
				}
			},
		})
		t.Cleanup(n.Close)
		c.next[shard], c.announce[shard] = context.WithCancel(context.Background())
		c.nodes[n.id], c.leader[shard], c.machines[shard] = n, n.id, newMachine(shard)
	}
	c.n1, c.n2, c.n3 = c.nodes["n1"], c.nodes["n2"], c.nodes["n3"]
	return c
}

// inBubble runs a test with a new cluster and the fake clock of [synctest].
func inBubble(t *testing.T, test func(*testing.T, *fakeCluster)) {
	synctest.Test(t, func(t *testing.T) { test(t, newFakeCluster(t)) })
}

// runInBubble is like inBubble, for a subtest.
func runInBubble(t *testing.T, name string, test func(*testing.T, *fakeCluster)) {
	t.Run(name, func(t *testing.T) { inBubble(t, test) })
}

func (c *fakeCluster) putPolicy(name, doc string) {
	p, errs := policydoc.Parse([]byte(doc), name)
	if errs != nil {
		c.t.Fatal(errs)
	}
	c.catalogMu.Lock()
	defer c.catalogMu.Unlock()
	p.Revision = 1
	if old := c.sets[name]; old != nil {
		p.Revision = old.Revision + 1
	}
	if old := c.sets[name]; old != nil && old.PoolLimits != len(p.Pool) {
		c.moved = with(c.moved, name, true)
	}
	c.sets[name] = policy.Resolve(&p)
}

func (n *fakeNode) LimitSet(name string) (*policy.Set, bool) {
	if name == n.lacksPolicy {
		return nil, false
	}
	n.catalogMu.RLock()
	defer n.catalogMu.RUnlock()
	s, ok := n.sets[name]
	return s, ok
}

func (n *fakeNode) OverrideEndsWithin(string, string, time.Duration) bool { return false }

func (n *fakeNode) HasMoved(name string) bool {
	n.catalogMu.RLock()
	defer n.catalogMu.RUnlock()
	return n.moved[name]
}

func (n *fakeNode) Route(slot uint16) uint32 { return shardOf[slot] }
func (n *fakeNode) SlotMapVersion() uint64   { return 1 + n.splits.Load() }
func (n *fakeNode) CatalogUsable() bool      { return !n.replaying.Load() }
func (n *fakeNode) CatalogCurrent() bool     { return !n.outdated.Load() && n.CatalogUsable() }

func (c *fakeCluster) setLeader(shard uint32, id string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.leader[shard], c.changed[shard] = id, time.Now()
	if id != "" {
		c.announce[shard]()
		c.next[shard], c.announce[shard] = context.WithCancel(context.Background())
	}
}

func (n *fakeNode) Leader(shard uint32) Leader {
	n.mu.Lock()
	defer n.mu.Unlock()
	id, ok := n.wrongLeader[shard]
	if !ok {
		id = n.leader[shard]
	}
	if id == "" {
		return Leader{LeaderlessFor: time.Since(n.changed[shard]), Next: n.next[shard]}
	}
	return Leader{MemberID: id, HTTP: "http://" + id, Local: id == n.id, Known: true, Next: n.next[shard]}
}

func (n *fakeNode) Forward(ctx context.Context, node string, shard uint32, batch []byte) ([]byte, error) {
	n.mu.Lock()
	n.forwards++
	delete(n.wrongLeader, shard)
	n.mu.Unlock()
	return n.nodes[node].DoForwarded(ctx, shard, batch)
}

func (n *fakeNode) Submit(shard uint32, p *Proposal) {
	c := n.fakeCluster
	c.mu.Lock()
	defer c.mu.Unlock()
	c.submits++
	c.last = p
	var f fault
	if q := c.faults[shard]; len(q) > 0 {
		f, c.faults[shard] = q[0], q[1:]
	}
	if c.leader[shard] != n.id {
		f = refusedNotLeader
	}
	if f == neverClaimed || !p.Claim() {
		return
	}
	m := c.machines[shard]
	switch f {
	case refusedNotLeader, refusedNoLeader, refusedDraining, refusedOverloaded, unknownLost:
		p.Done(nil, api.NewProblem(api.Code(f), "fake"))
	case refusedInternal:
		p.Done(nil, errors.New("fake"))
	case unknownApplied:
		m.apply(p)
		p.Done(nil, api.NewProblem(api.OutcomeUnknown, "fake"))
	case refusedByMachine:
		p.Done(m.refuse(p, api.RequestIDReused), nil)
	case overQuota:
		p.Done(m.refuse(p, api.TooManyRequests), nil)
	case appliedInSilence:
		m.apply(p)
	case slowCommit:
		reply := m.apply(p)
		time.AfterFunc(2*time.Millisecond, func() { p.Done(reply, nil) })
	case verySlowCommit:
		reply := m.apply(p)
		time.AfterFunc(3*time.Second, func() { p.Done(reply, nil) })
	case noFault:
		p.Done(m.apply(p), nil)
	}
}

// machine is a shard's state machine. All its entries have the same time.
type machine struct {
	*fsm.Machine
	format  uint8 // of its entries, unless it is 0
	index   uint64
	applied int // takes and refunds
	largest int // bytes of an entry
}

const timestamp = 1e9

func newMachine(shard uint32) *machine {
	m := &machine{Machine: fsm.New(shard, fsm.Options{}), format: header.Newest}
	m.entry(fsm.EncodeSlots(timestamp, 1, api.EvenSlotMap(3).Ranges))
	return m
}

func (m *machine) entry(e []byte) [][]byte {
	if m.format != 0 {
		header.SetFormat(e, m.format)
	}
	m.index++
	m.largest = max(m.largest, len(e))
	a, err := m.Apply(m.index, e)
	if err != nil {
		panic(err)
	}
	return a.Replies
}

func (m *machine) refuse(p *Proposal, code api.Code) []byte {
	reply := wire.BeginReply(nil, p.Batch().N, api.Commit{})
	for range p.Batch().N {
		reply = wire.AppendResult(reply, &wire.Result{Status: wire.StatusError, Code: code, Detail: "fake"})
	}
	return wire.FinishReply(reply, 0, nil)
}

func (m *machine) apply(p *Proposal) []byte {
	var w fsm.EntryWriter
	w.Add(p.Batch(), p.Sets())
	reply := m.entry(w.Seal(timestamp))[0]
	r, err := wire.DecodeReply(reply)
	if err != nil {
		panic(err)
	}
	var res wire.Result
	for ok, _ := r.Next(&res); ok && !r.Replayed; ok, _ = r.Next(&res) {
		if !res.Duplicate && (res.Status == wire.StatusAllowed || res.Status == wire.StatusRefunded) {
			m.applied++
		}
	}
	return reply
}

// injectFaults sets the faults of the next proposals of a shard.
func (c *fakeCluster) injectFaults(shard uint32, f ...fault) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.faults[shard] = f
}

// wantCounts checks the number of proposals, and of hops between nodes.
func (c *fakeCluster) wantCounts(submits, forwards int) {
	c.t.Helper()
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.submits != submits || c.forwards != forwards {
		c.t.Errorf("got %d proposals and %d hops, want %d and %d", c.submits, c.forwards, submits, forwards)
	}
}

func (c *fakeCluster) applied(shard uint32) int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.machines[shard].applied
}

func (c *fakeCluster) stopLeasing() {
	for _, n := range c.nodes {
		n.StopSpending(within(c.t, time.Second))
	}
}

func (c *fakeCluster) removeLeaders() {
	for s := range uint32(3) {
		c.setLeader(s+1, "")
	}
}

func repeat(f fault, n int) []fault { return slices.Repeat([]fault{f}, n) }

func (n *fakeNode) QueueLength(uint32) int { return n.waiting }

func (n *fakeNode) StalePeek(_ context.Context, shard uint32, op wire.Op, set *policy.Set) ([]byte, time.Duration, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.machines[shard].StalePeek(op, set), 0, nil
}

func (n *fakeNode) CheckMembership() error {
	if n.removed.Load() {
		return api.NewProblem(api.Draining, "removed")
	}
	return nil
}
