package limiter

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm"
	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/wire"
)

// fakeCluster has the nodes n1 to n3 and three shards with real state machines, but without
// Raft. Tests choose the leaders and script faults. It can't use package memnode, which imports this one.
type fakeCluster struct {
	nodes   map[string]*fakeNode
	waiting int // the length of every shard's queue

	mu       sync.Mutex
	leader   map[uint32]string
	changed  map[uint32]time.Time // when setLeader was last called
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
	id string

	removed  atomic.Bool
	outdated atomic.Bool // its copy of the catalog

	routes      func(slot uint16) uint32
	wrongLeader map[uint32]string // by shard; Leader returns each only once
	sets        map[string]*policy.Set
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

	// These fail with a problem, and apply nothing.
	refusedNotLeader  = fault(api.NotLeader)
	refusedNoLeader   = fault(api.NoLeader)
	refusedDraining   = fault(api.Draining)
	refusedOverloaded = fault(api.Overloaded)
	unknownLost       = fault(api.OutcomeUnknown)

	slowCommit fault = "slow commit" // succeeds after 2 ms
)

func newFakeCluster(t testing.TB) *fakeCluster {
	c := &fakeCluster{
		nodes: map[string]*fakeNode{}, leader: map[uint32]string{}, changed: map[uint32]time.Time{},
		machines: map[uint32]*machine{}, faults: map[uint32][]fault{},
	}
	for _, id := range []string{"n1", "n2", "n3"} {
		n := &fakeNode{fakeCluster: c, id: id, wrongLeader: map[uint32]string{}, sets: map[string]*policy.Set{
			"api":   testSet("api", 7, 100),
			"small": testSet("small", 8, 3),
			"two":   testSet("two", 9, 50, 20),
		}}
		table, err := api.EvenSlotMap(3).Table()
		if err != nil {
			t.Fatal(err)
		}
		n.routes = func(slot uint16) uint32 { return table[slot] }
		n.Limiter = New(Config{Catalog: n, Shards: n, AllowInline: true})
		c.nodes[id] = n
	}
	for s := range uint32(3) {
		c.leader[s+1] = fmt.Sprintf("n%d", s+1)
		c.machines[s+1] = newMachine(s + 1)
	}
	return c
}

// inBubble runs a test with a new cluster and the fake clock of [synctest].
func inBubble(t *testing.T, test func(*testing.T, *fakeCluster)) {
	synctest.Test(t, func(t *testing.T) {
		c := newFakeCluster(t)
		for _, n := range c.nodes {
			defer n.Close()
		}
		test(t, c)
	})
}

// testSet returns a policy with a limit for each burst. Each limit refills in a second.
func testSet(name string, revision uint64, bursts ...int64) *policy.Set {
	info := wire.SetInfo{Policy: name, Revision: revision}
	for i, b := range bursts {
		info.Limits = append(info.Limits, wire.LimitInfo{Name: fmt.Sprintf("l%d", i), Rate: b, PerNS: 1e9, Burst: b})
	}
	return policy.NewSet(info)
}

// addPolicy adds a policy with one limit to every node. change can modify it.
func (c *fakeCluster) addPolicy(name string, burst int64, change func(*wire.SetInfo)) {
	info := testSet(name, 10, burst).SetInfo
	change(&info)
	for _, n := range c.nodes {
		n.sets[name] = policy.NewSet(info)
	}
}

func (n *fakeNode) Policy(name string) (*policy.Set, bool) {
	s, ok := n.sets[name]
	return s, ok
}

func (n *fakeNode) Route(slot uint16) uint32 {
	return n.routes(slot)
}

func (n *fakeNode) SlotMapVersion() uint64 { return 42 }
func (n *fakeNode) CatalogCurrent() bool   { return !n.outdated.Load() }
func (n *fakeNode) Removed() bool          { return n.removed.Load() }

func (c *fakeCluster) setLeader(shard uint32, id string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.leader[shard], c.changed[shard] = id, time.Now()
}

func (n *fakeNode) Leader(shard uint32) Leader {
	n.mu.Lock()
	defer n.mu.Unlock()
	id, ok := n.wrongLeader[shard]
	if ok {
		delete(n.wrongLeader, shard)
	} else {
		id = n.leader[shard]
	}
	if id == "" {
		return Leader{LeaderlessFor: time.Since(n.changed[shard])}
	}
	return Leader{ID: id, HTTP: "http://" + id, Local: id == n.id, Known: true}
}

func (n *fakeNode) Forward(ctx context.Context, node string, shard uint32, batch []byte) ([]byte, error) {
	n.mu.Lock()
	n.forwards++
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
	case slowCommit:
		reply := m.apply(p)
		time.AfterFunc(2*time.Millisecond, func() { p.Done(reply, nil) })
	case noFault:
		p.Done(m.apply(p), nil)
	}
}

// machine is a shard's state machine. All its entries have the same time.
type machine struct {
	*fsm.Machine
	index   uint64
	applied int // takes and refunds
	largest int // bytes of an entry
}

const stamp = 1e9

func newMachine(shard uint32) *machine {
	m := &machine{Machine: fsm.New(shard)}
	m.entry(fsm.EncodeOwn(stamp, 1, api.EvenSlotMap(3).Ranges))
	return m
}

func (m *machine) entry(e []byte) [][]byte {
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
	reply := m.entry(w.Seal(stamp))[0]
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

func (c *fakeCluster) counts() (submits, forwards int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.submits, c.forwards
}

func (c *fakeCluster) applied(shard uint32) int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.machines[shard].applied
}

// giveBack stops the goroutines of all nodes.
func (c *fakeCluster) giveBack() {
	for _, n := range c.nodes {
		ctx, cancel := context.WithTimeout(context.Background(), time.Second)
		n.StopLeasing(ctx)
		cancel()
	}
}

func (c *fakeCluster) removeLeaders() {
	for s := range uint32(3) {
		c.setLeader(s+1, "")
	}
}

func repeat(f fault, n int) []fault { return slices.Repeat([]fault{f}, n) }

func (n *fakeNode) Waiting(uint32) int { return n.waiting }

func (n *fakeNode) StalePeek(shard uint32, op wire.Op, set *policy.Set) ([]byte, time.Duration, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.machines[shard].StalePeek(op, set), 0, nil
}
