package reads

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm"
	"github.com/rlstore/rlstore/fsm/catalogfsm"
	"github.com/rlstore/rlstore/fsm/header"
	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/security/access"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/internal/wire"
	"github.com/rlstore/rlstore/raftnode/member"
	"github.com/rlstore/rlstore/raftnode/mesh"
	"github.com/rlstore/rlstore/raftnode/peers"
	"github.com/rlstore/rlstore/raftnode/rpc"
)

// The tests in this package have real state machines and ports, but no Raft. So they can put each replica into any state.
// Those with Raft are in package raftnode.

const timestamp = uint64(time.Hour)

// cluster has the nodes n1 to n4, two shards and the policy p. Both shards are on n2, n3 and n4, and n2 leads them.
type cluster struct {
	t              *testing.T
	nodes          []*node
	n1, n2, n3, n4 *node
	index          uint64 // of the last entry of any group

	down              map[uint32]bool // the shards without a leader
	catalogLeaderless bool

	mu    sync.Mutex // guards asked, and each node's broken
	asked []string   // the nodes that got a call, apart from those for summaries
}

// node implements [Groups], [Catalog] and [Peers] for its reader.
type node struct {
	*Reader
	c      *cluster
	member member.Member
	shards map[uint32]*fakeReplica
	silent bool
	broken bool // its calls fail with an unknown outcome
}

type fakeReplica struct {
	machine           *fsm.Machine
	arriving, leaving bool
	lagging           bool          // it gets no more entries
	age               time.Duration // negative if it knows no leader
}

func (*fakeReplica) CatchUp(context.Context) error       { return nil }
func (*fakeReplica) ConfirmLeader(context.Context) error { return nil }
func (r *fakeReplica) IsVoter() bool                     { return !r.arriving }
func (r *fakeReplica) IsLeaving() bool                   { return r.leaving }
func (r *fakeReplica) Staleness() (time.Duration, bool)  { return r.age, r.age >= 0 }
func (*fakeReplica) Time() uint64                        { return timestamp }

func newCluster(t *testing.T) *cluster {
	c := &cluster{t: t, down: map[uint32]bool{}}
	c.n1, c.n2, c.n3, c.n4 = c.addNode("n1"), c.addNode("n2"), c.addNode("n3"), c.addNode("n4")
	slots, assignedNodes := api.EvenSlotMap(2), []string{"n2", "n3", "n4"}
	init := &catalogfsm.Init{ClusterID: "c", SlotMap: slots, Format: header.Newest, Secret: access.NewReceiptSecret(header.Newest)}
	c.change(catalogfsm.Command{Init: init})
	placement := catalogfsm.Placement{AssignedNodes: [][]string{assignedNodes, assignedNodes, assignedNodes}}
	c.change(catalogfsm.Command{SetPlacement: &catalogfsm.SetPlacement{Placement: placement}})
	c.change(putPolicy())
	for _, owned := range slots.Ranges {
		for _, n := range c.nodes[1:] {
			n.shards[owned.Shard] = &fakeReplica{machine: fsm.New(owned.Shard, fsm.Options{})}
		}
		c.apply(owned.Shard, fsm.EncodeSlots(timestamp, slots.Version, []api.SlotRange{owned}))
		c.apply(owned.Shard, fsm.EncodeClock(timestamp, time.Date(2026, 1, 1, 12, 0, 0, 0, time.UTC).UnixNano()))
	}
	return c
}

func putPolicy(pool ...api.Limit) catalogfsm.Command {
	limit := api.Limit{
		Name: "day", Algorithm: "fixed_window", Rate: 10, Per: api.Duration(24 * time.Hour), Keep: 2, Credits: true,
	}
	return catalogfsm.Command{PutPolicy: &catalogfsm.PutPolicy{Policy: api.Policy{
		Name: "p", Mode: "strict", OnUnavailable: "closed", Enforcement: "enforce", Limits: []api.Limit{limit}, Pool: pool,
	}}}
}

func (c *cluster) addNode(id member.ID) *node {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	testutil.Must(c.t, err)
	n := &node{c: c, member: member.Member{ID: id, Raft: l.Addr().String()}, shards: map[uint32]*fakeReplica{}}
	port := mesh.New(mesh.Config{
		Listener: l, Advertise: n.member.Raft, Dial: mesh.DialTCP, Logger: slog.New(slog.DiscardHandler),
		Self:         func() mesh.Identity { return mesh.Identity{MemberID: string(id)} },
		OnDisconnect: func(context.Context, string) {},
	})
	n.Reader = New(Config{Self: id, Groups: n, CatalogMachine: catalogfsm.New(), Peers: n, Port: port})
	handlers := n.Handlers()
	for method, handle := range handlers {
		if method != rpc.MethodSummarize {
			handlers[method] = n.watch(handle)
		}
	}
	port.Start(handlers)
	c.t.Cleanup(func() {
		n.Close()
		port.Close()
	})
	c.nodes = append(c.nodes, n)
	return n
}

// watch records each call, and fails it if the node is broken.
func (n *node) watch(handle mesh.Handler) mesh.Handler {
	return func(ctx context.Context, from mesh.Identity, req []byte) ([]byte, error) {
		n.c.mu.Lock()
		n.c.asked = append(n.c.asked, string(n.member.ID))
		broken := n.broken
		n.c.mu.Unlock()
		if broken {
			return nil, api.NewProblem(api.OutcomeUnknown, "the node is broken")
		}
		return handle(ctx, from, req)
	}
}

func (c *cluster) breakNodes(nodes ...*node) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, n := range nodes {
		n.broken = true
	}
}

// wantAsked checks which nodes were asked since its last call, and in which order. Repeated calls to a node count once.
func (c *cluster) wantAsked(want string) {
	c.t.Helper()
	c.mu.Lock()
	defer c.mu.Unlock()
	testutil.Equal(c.t, "the nodes that were asked", strings.Join(slices.Compact(c.asked), " "), want)
	c.asked = nil
}

func (n *node) Count() uint32             { return uint32(n.CatalogView().Shards()) + 1 }
func (n *node) Catalog() (Catalog, error) { return n, nil }
func (n *node) IsDown(id uint32) bool     { return n.c.down[id] }

func (n *node) FindLeader(id uint32) member.ID {
	if n.c.down[id] {
		return ""
	}
	return n.c.n2.member.ID
}

func (n *node) Shard(id uint32) (Shard, bool) {
	r := n.shards[id]
	if r == nil {
		return Shard{}, false
	}
	return Shard{ID: id, Machine: r.machine, Replica: r}, true
}

func (n *node) CallLeader(ctx context.Context, id uint32, method uint8, req, resp any, local func(context.Context) error) error {
	switch n.FindLeader(id) {
	case "":
		return api.NewProblem(api.NoLeader, "shard %d has no leader", id)
	case n.member.ID:
		return local(ctx)
	}
	return rpc.Call(ctx, n.cfg.Port, n.c.n2.member, method, rpc.GroupCall[any]{Group: id, Request: req}, resp)
}

func (n *node) Current() bool    { return !n.c.catalogLeaderless }
func (n *node) Leaderless() bool { return n.c.catalogLeaderless }

func (n *node) CatchUp(context.Context) error {
	if n.c.catalogLeaderless {
		return api.NewProblem(api.NoLeader, "the catalog has no leader")
	}
	return nil
}

func (n *node) Others() (list []member.Member) {
	for _, other := range n.c.nodes {
		if other != n {
			list = append(list, other.member)
		}
	}
	return list
}

func (n *node) Status(member.ID) (peers.Status, bool) { return peers.Status{}, false }

func (n *node) IsSilent(id member.ID) bool {
	return slices.ContainsFunc(n.c.nodes, func(other *node) bool { return other.member.ID == id && other.silent })
}

// change applies a command to the catalog of some nodes, or else of all. It returns the new revision.
func (c *cluster) change(cmd catalogfsm.Command, nodes ...*node) (revision uint64) {
	c.t.Helper()
	if nodes == nil {
		nodes = c.nodes
	}
	entry, err := catalogfsm.Encode(timestamp, cmd)
	testutil.Must(c.t, err)
	c.index++
	for _, n := range nodes {
		result, err := n.cfg.CatalogMachine.Apply(c.index, entry)
		testutil.Must(c.t, err)
		if result.Err != nil {
			c.t.Fatal(result.Err)
		}
		revision = result.Revision
	}
	return revision
}

// apply applies an entry to the replicas of a shard that don't lag. After a fork, their nodes have the child.
func (c *cluster) apply(shard uint32, entry []byte) {
	c.t.Helper()
	header.SetFormat(entry, header.Newest)
	c.index++
	for _, n := range c.nodes {
		r := n.shards[shard]
		if r == nil || r.lagging {
			continue
		}
		applied, err := r.machine.Apply(c.index, entry)
		testutil.Must(c.t, err)
		if child := applied.Forked; child != nil {
			n.shards[child.Child] = &fakeReplica{machine: child.Machine}
		}
	}
}

// fork divides shard 1, and gives its upper half to shard 3. The slot map stays the same until finish is called.
func (c *cluster) fork() (finish func()) {
	c.change(catalogfsm.Command{BeginSplit: &catalogfsm.BeginSplit{To: 3}})
	split := c.n1.CatalogView().Splits[0]
	c.apply(split.Parent, fsm.EncodeFork(timestamp, fsm.Fork{Version: 2, Child: split.Child, From: split.From, To: split.To}))
	return func() { c.change(catalogfsm.Command{FinishSplit: &catalogfsm.FinishSplit{Child: split.Child}}) }
}

func (c *cluster) set() *policy.Set { return c.n1.CatalogView().OwnLimitSet("p") }

// keysIn returns n keys of a shard, as it will be after the splits in progress.
func (c *cluster) keysIn(shard uint32, n int) (keys []string) {
	view := c.n1.CatalogView().AfterSplits(nil)
	for i := 0; len(keys) < n; i++ {
		key := fmt.Sprint("k", i)
		if view.Route(api.Slot(key)) == shard {
			keys = append(keys, key)
		}
	}
	return keys
}

// fill gives n keys of a shard one take and one grant each, and returns them.
func (c *cluster) fill(shard uint32, n int) []string {
	keys := c.keysIn(shard, n)
	for some := range slices.Chunk(keys, api.MaxBatch/2) {
		var b wire.Batch
		b.AddPolicy("p")
		for _, key := range some {
			b.Add(wire.Op{Kind: wire.Take, Key: key, Cost: 1})
			b.Add(wire.Op{Kind: wire.AddCredits, Key: key, Grant: &wire.Grant{ID: "g", Amount: 5}})
		}
		var entry fsm.EntryWriter
		entry.Add(&b, []*policy.Set{c.set()})
		c.apply(shard, entry.Seal(timestamp))
	}
	return keys
}

// briefly returns a context for a read that is going to fail. Its deadline ends the retries.
func briefly(t *testing.T) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), 200*time.Millisecond)
	t.Cleanup(cancel)
	return ctx
}

// wantProblem fails the test unless err is a problem that has this code and says this.
func wantProblem(t *testing.T, err error, code api.Code, says string) {
	t.Helper()
	if err == nil {
		t.Fatalf("got no error, want %s and %q", code, says)
	}
	testutil.Equal(t, "the code", api.AsProblem(err).Code, code)
	testutil.Contains(t, "the error", err.Error(), says)
}
