package rltest

import (
	"context"
	"io"
	"sync"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm"
	"github.com/rlstore/rlstore/fsm/catalogfsm"
	"github.com/rlstore/rlstore/limiter"
	"github.com/rlstore/rlstore/policy"
)

const (
	nodeID  = "n1"
	address = "http://rltest"
	shards  = 3 // as many as a new cluster has
)

// node replaces raftnode. It applies each entry at once, without Raft.
type node struct {
	start        time.Time // time of day at the start
	runningSince time.Time // when the store was opened with Running; else zero

	mu       sync.Mutex // guards the fields below
	advanced time.Duration
	index    uint64 // of the last entry of any shard
	catalog  *catalogfsm.Machine
	shards   map[uint32]*fsm.Buckets
	applyErr error // a state machine rejected an entry, so the store has stopped
}

func newNode(opts []Option) (*node, error) {
	n := &node{
		start:   time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC),
		catalog: catalogfsm.New(), shards: map[uint32]*fsm.Buckets{},
	}
	for _, o := range opts {
		o(n)
	}
	slots := api.EvenSlotMap(shards)
	if _, err := n.ChangeCatalog(context.Background(), catalogfsm.Command{
		Init: &catalogfsm.Init{ClusterID: "rltest", SlotMap: slots},
	}, false); err != nil {
		return nil, err
	}
	for id := uint32(1); id <= shards; id++ {
		n.shards[id] = fsm.NewBuckets(id)
		n.apply(id, fsm.EncodeOwn(n.stamp(), slots.Version, slots.Ranges))
		n.apply(id, fsm.EncodeClock(n.stamp(), n.start.Add(n.elapsed()).UnixNano()))
	}
	return n, n.applyErr
}

// Now is [Store.Now].
func (n *node) Now() time.Time {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.start.Add(n.elapsed())
}

// advance is [Store.Advance].
func (n *node) advance(d time.Duration) {
	if d < 0 {
		panic("rltest: time can't go back")
	}
	n.mu.Lock()
	n.advanced += d
	n.mu.Unlock()
	n.tick()
}

// elapsed returns the time since the start. n.mu is held, or n is not shared yet.
func (n *node) elapsed() time.Duration {
	d := n.advanced
	if !n.runningSince.IsZero() {
		d += time.Since(n.runningSince)
	}
	return d
}

// stamp returns cluster time. It must not start at 0.
func (n *node) stamp() uint64 { return uint64(time.Hour + n.elapsed()) }

// apply applies an entry to a shard. n.mu is held, or n is not shared yet.
func (n *node) apply(shard uint32, entry []byte) *fsm.Applied {
	n.index++
	a, err := n.shards[shard].Apply(n.index, entry)
	if err != nil {
		n.applyErr = err
	}
	return a
}

// tick does what nodes do regularly: it updates the time of all shards, and removes expired overrides.
func (n *node) tick() {
	n.mu.Lock()
	for id := uint32(1); id <= shards; id++ {
		n.apply(id, fsm.EncodeTick(n.stamp()))
	}
	due := n.catalog.View().NextExpiry() <= n.stamp()
	n.mu.Unlock()
	if due {
		// If this fails, the next request fails, too.
		_, _ = n.ChangeCatalog(context.Background(), catalogfsm.Command{Expire: &catalogfsm.Expire{}}, false)
	}
}

// The following methods implement the interface of package catalog.

func (n *node) Catalog() *catalogfsm.View { return n.catalog.View() }

func (n *node) RemovalStarted() bool { return false }

func (n *node) CatalogCurrent() bool { return true }

// AuthEnabled reports whether requests need a token.
func (n *node) AuthEnabled() bool { return n.catalog.View().Auth }

func (n *node) Removed() bool { return false }

// CatalogTime returns cluster time.
func (n *node) CatalogTime() uint64 {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.stamp()
}

// ChangeCatalog applies a command at once.
func (n *node) ChangeCatalog(_ context.Context, cmd catalogfsm.Command, _ bool) (catalogfsm.Result, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	entry, err := catalogfsm.Encode(n.stamp(), cmd)
	if err != nil {
		return catalogfsm.Result{}, api.AsProblem(err)
	}
	n.index++
	res, err := n.catalog.Apply(n.index, entry)
	switch {
	case err != nil:
		return catalogfsm.Result{}, api.AsProblem(err)
	case res.Err != nil:
		return *res, res.Err
	}
	return *res, nil
}

// The following methods implement the interfaces of package limiter.

// Leader returns this node.
func (n *node) Leader(uint32) limiter.Leader {
	return limiter.Leader{ID: nodeID, HTTP: address, Local: true, Known: true}
}

// Submit applies a part of a batch.
func (n *node) Submit(shard uint32, p *limiter.Proposal) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if !p.Claim() {
		return
	}
	var e fsm.EntryWriter
	e.Add(p.Batch(), p.Sets())
	a := n.apply(shard, e.Seal(n.stamp()))
	if n.applyErr != nil {
		p.Done(nil, n.applyErr)
		return
	}
	p.Done(a.Replies[0], nil)
}

// Forward fails, because there is no other node.
func (n *node) Forward(context.Context, string, uint32, []byte) ([]byte, error) {
	return nil, api.NewProblem(api.NoLeader, "rltest has only one node")
}

// StalePeek returns the current state.
func (n *node) StalePeek(shard uint32, op api.Op, set *policy.Set) ([]byte, time.Duration, error) {
	return n.shards[shard].StalePeek(op, set), 0, nil
}

// cluster returns the answer to GET /v1/cluster.
func (n *node) cluster() api.Cluster {
	n.mu.Lock()
	index := n.index
	n.mu.Unlock()
	v, leader := n.catalog.View(), nodeID
	c := api.Cluster{
		ClusterID: v.ClusterID, NodeID: nodeID, SlotMap: v.SlotMap, Enforcement: v.Enforcement.Enforcement,
		Nodes: []api.ClusterNode{{ID: nodeID, HTTP: address, Reachable: true}},
	}
	for id := range uint32(shards + 1) {
		c.Shards = append(c.Shards, api.ShardStatus{
			ID: id, Leader: &leader, Term: 1,
			Members: []api.MemberStatus{{ID: nodeID, Voter: true, CommitIndex: index, AppliedIndex: index}},
		})
	}
	return c
}

// unsupported stubs out membership changes and snapshots, which this store does not support.
type unsupported struct{}

var (
	errSingleNode  = api.NewProblem(api.Conflict, "rltest has only one node")
	errNoSnapshots = api.NewProblem(api.Conflict, "rltest has no snapshots")
)

func (unsupported) Transfer(context.Context, uint32, string, bool) (string, error) {
	return nodeID, nil
}
func (unsupported) AddMember(context.Context, string, string, string) error { return errSingleNode }
func (unsupported) RemoveMember(context.Context, string) error              { return errSingleNode }
func (unsupported) FinalizeUpgrade(context.Context) error                   { return errSingleNode }
func (unsupported) ReplaceMember(context.Context, string) error             { return errSingleNode }
func (unsupported) StandDown(context.Context) error                         { return errSingleNode }
func (unsupported) SaveSnapshot(context.Context, io.Writer) error           { return errNoSnapshots }
func (unsupported) RestoreSnapshot(context.Context, io.Reader, *catalogfsm.Caller, catalogfsm.FinishRestore) (api.Snapshot, error) {
	return api.Snapshot{}, errNoSnapshots
}
