// Package memnode implements a node without Raft, a disk or a network. It runs the real state machines and applies each
// entry immediately. Package rltest uses it.
package memnode

import (
	"cmp"
	"context"
	"errors"
	"sync"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm"
	"github.com/rlstore/rlstore/fsm/catalogfsm"
	"github.com/rlstore/rlstore/fsm/header"
	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/security/access"
	"github.com/rlstore/rlstore/internal/wire"
	"github.com/rlstore/rlstore/limiter"
)

// ID is the node's id.
const ID = "n1"

// Config configures a [Node].
type Config struct {
	ClusterID    string // default: "memory"
	Shards       uint32
	BucketMemory int64            // in bytes; 0 means no limit
	Now          func() time.Time // must never go back
	OnWarning    func(api.Event)  // may be nil; it must not call the node
	Format       uint8            // default: the newest
}

// Node implements [limiter.Catalog], [limiter.Shards], usage.Node and httpapi.Catalog, which document its methods.
type Node struct {
	now     func() time.Time
	start   time.Time
	warn    func(api.Event)
	catalog *catalogfsm.Machine
	shards  []*fsm.Machine // shard 1 is at index 0

	mu       sync.Mutex // held while an entry is applied
	index    uint64     // of the last entry of any group
	applyErr error      // a shard rejected an entry, so the node has stopped
}

// New returns a node without policies.
func New(cfg Config) (*Node, error) {
	n := &Node{now: cfg.Now, start: cfg.Now(), warn: cfg.OnWarning, catalog: catalogfsm.New()}
	slots := api.EvenSlotMap(cfg.Shards)
	first := &catalogfsm.Init{ClusterID: cmp.Or(cfg.ClusterID, "memory"), SlotMap: slots}
	first.Format = cmp.Or(cfg.Format, header.Newest)
	first.Secret = access.NewReceiptSecret(first.Format)
	if _, err := n.Change(catalogfsm.Command{Init: first}); err != nil {
		return nil, err
	}
	for i := range cfg.Shards {
		shard := fsm.New(i+1, fsm.Options{})
		n.shards = append(n.shards, shard)
		n.apply(shard, fsm.EncodeSlots(n.CatalogTime(), slots.Version, slots.Ranges))
		if secret, found := n.CatalogView().Secret(); found {
			n.apply(shard, fsm.EncodeSecret(n.CatalogTime(), secret))
		}
		n.apply(shard, fsm.EncodeClock(n.CatalogTime(), n.now().UnixNano()))
		if cfg.BucketMemory > 0 {
			n.apply(shard, fsm.EncodeMemoryLimit(n.CatalogTime(), cfg.BucketMemory))
		}
	}
	return n, n.applyErr
}

// apply applies an entry to a shard. n.mu is held, or n is not shared yet.
func (n *Node) apply(shard *fsm.Machine, entry []byte) *fsm.Applied {
	n.index++
	header.SetFormat(entry, n.ActiveFormat())
	applied, err := shard.Apply(n.index, entry)
	n.applyErr = cmp.Or(n.applyErr, err)
	if err == nil && n.warn != nil {
		for _, e := range applied.Events {
			n.warn(e)
		}
	}
	return applied
}

func (n *Node) applyBatch(shard *fsm.Machine, b *wire.Batch, sets []*policy.Set) *fsm.Applied {
	var e fsm.EntryWriter
	e.Add(b, sets)
	return n.apply(shard, e.Seal(n.CatalogTime()))
}

// Tick does what a real node does regularly: it updates the time of all shards, and removes expired overrides.
func (n *Node) Tick() {
	if n.CatalogView().NextExpiry() <= n.CatalogTime() {
		_, _ = n.Change(catalogfsm.Command{Expire: &catalogfsm.Expire{}}) // the next tick tries again
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, shard := range n.shards {
		n.apply(shard, fsm.EncodeTick(n.CatalogTime()))
	}
}

// Change applies a command to the catalog.
func (n *Node) Change(cmd catalogfsm.Command) (catalogfsm.Result, error) {
	if cmd.BeginSplit != nil {
		return catalogfsm.Result{}, api.NewProblem(api.Conflict, "this node runs in memory, and can't split its shards")
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	entry, err := catalogfsm.Encode(n.CatalogTime(), cmd.WithClock(n.CatalogView(), catalogfsm.Clock{Wall: n.now().UnixNano()}))
	if err != nil {
		return catalogfsm.Result{}, err
	}
	n.index++
	before := n.CatalogView()
	res, err := n.catalog.Apply(n.index, entry)
	switch {
	case err != nil:
		return catalogfsm.Result{}, err
	case res.Err != nil:
		return *res, res.Err
	}
	edits := n.CatalogView().EditsSince(before)
	for _, shard := range n.shards {
		for batch, sets := range shard.Switches(n.LimitSet, edits) {
			n.applyBatch(shard, batch, sets)
		}
	}
	return *res, nil
}

// Catalog returns the catalog's state machine, which only [Node.Change] may change.
func (n *Node) Catalog() *catalogfsm.Machine { return n.catalog }

// ApplyToShard applies an entry that a leader would propose by itself, such as a part of a restore.
func (n *Node) ApplyToShard(shard uint32, entry []byte) error {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.apply(n.shards[shard-1], entry)
	return n.applyErr
}

// URL returns the address that the node advertises. Nothing listens there.
func (n *Node) URL() string { return "http://" + n.CatalogView().ClusterID }

// Cluster returns the response to GET /v1/cluster.
func (n *Node) Cluster() api.Cluster {
	n.mu.Lock()
	defer n.mu.Unlock()
	v := n.CatalogView()
	c := api.Cluster{
		ClusterID: v.ClusterID, NodeID: ID, SlotMap: v.SlotMap, Enforcement: v.Enforcement.Enforcement,
		Nodes:  []api.ClusterNode{{ID: ID, HTTP: n.URL(), Reachable: true}},
		Format: api.Format{Active: v.Format, Newest: header.Newest},
	}
	for group := range uint32(len(n.shards) + 1) {
		c.Shards = append(c.Shards, api.ShardStatus{
			ID: group, Leader: new(ID), Term: 1,
			Members: []api.MemberStatus{{ID: ID, Voter: true, CommitIndex: n.index, AppliedIndex: n.index}},
		})
	}
	return c
}

func (n *Node) Submit(shard uint32, p *limiter.Proposal) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if !p.Claim() {
		return
	}
	applied := n.applyBatch(n.shards[shard-1], p.Batch(), p.Sets())
	if n.applyErr != nil {
		p.Done(nil, n.applyErr)
		return
	}
	p.Done(applied.Answer(0), nil)
}

func (n *Node) Leader(uint32) limiter.Leader {
	return limiter.Leader{MemberID: ID, Local: true, Known: true}
}

func (n *Node) Forward(context.Context, string, uint32, []byte) ([]byte, error) {
	return nil, errors.ErrUnsupported // this node leads all shards
}

func (n *Node) QueueLength(uint32) int { return 0 }

func (n *Node) StalePeek(_ context.Context, shard uint32, op wire.Op, set *policy.Set) ([]byte, time.Duration, error) {
	return n.shards[shard-1].StalePeek(op, set), 0, nil
}

// Machines returns the state of the shards.
func (n *Node) Machines() []*fsm.Machine { return n.shards }

func (n *Node) ScanUsage(_ context.Context, policy, _ string) (scan fsm.UsageScan, _ error) {
	now := n.CatalogTime()
	for _, shard := range n.shards {
		summary := shard.SummarizeUsage(policy, now)
		summary.Unsettled = shard.UnsettledRows(policy, now)
		scan.Shards = append(scan.Shards, summary)
	}
	scan.Read = func(ctx context.Context, q fsm.UsageQuery, visit func([]fsm.Usage) error) error {
		for _, shard := range n.shards {
			reader := shard.ReadUsageFrom(q, now, 0)
			for rows, ok := reader.Next(); ok; rows, ok = reader.Next() {
				if err := cmp.Or(visit(rows), ctx.Err()); err != nil {
					return err
				}
			}
		}
		return nil
	}
	return scan, nil
}

func (n *Node) ReadCredits(_ context.Context, q fsm.CreditQuery, visit func(api.CreditList) error) (err error) {
	for _, shard := range n.shards {
		for stripe := 0; stripe < fsm.UsageStripes && err == nil; {
			var part api.CreditList
			part, stripe = shard.ReadCreditsFrom(n.CatalogView().OwnLimitSet(q.Policy), q, n.CatalogTime(), stripe)
			err = visit(part)
		}
	}
	return err
}

func (n *Node) ChangeCatalog(_ context.Context, cmd catalogfsm.Command) (catalogfsm.Result, error) {
	return n.Change(cmd)
}

func (n *Node) PurgePolicy(_ context.Context, name string, revision uint64) error {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.CatalogView().Policy(name) != nil {
		return catalogfsm.ErrCreatedAgain
	}
	for _, shard := range n.shards {
		n.apply(shard, fsm.EncodePurge(n.CatalogTime(), name, revision))
	}
	return n.applyErr
}

func (n *Node) PolicyMemory() map[string]int {
	total := map[string]int{}
	for _, shard := range n.shards {
		for name, bytes := range shard.PolicyMemory() {
			total[name] += bytes
		}
	}
	return total
}

// Footprints returns nothing, because the node can't split its shards.
func (n *Node) Footprints(context.Context, api.SlotMap) ([]fsm.Footprint, error) { return nil, nil }

// CatalogTime returns the cluster time of all groups. It starts at one hour, because 0 means "never".
func (n *Node) CatalogTime() uint64 { return uint64(time.Hour + n.now().Sub(n.start)) }

func (n *Node) CatalogView() *catalogfsm.View            { return n.catalog.View() }
func (n *Node) ActiveFormat() uint8                      { return n.CatalogView().Format }
func (n *Node) CatalogUsable() bool                      { return true }
func (n *Node) CatalogCurrent() bool                     { return true }
func (n *Node) CheckLeader(uint32) error                 { return nil }
func (n *Node) AuthEnabled() bool                        { return n.CatalogView().AuthEnabled }
func (n *Node) CheckMembership() error                   { return nil }
func (n *Node) FreshCatalog() (*catalogfsm.View, error)  { return n.CatalogView(), nil }
func (n *Node) LimitSet(name string) (*policy.Set, bool) { return n.CatalogView().LimitSet(name) }
func (n *Node) Route(slot uint16) uint32                 { return n.CatalogView().Route(slot) }
func (n *Node) SlotMapVersion() uint64                   { return n.CatalogView().SlotMapVersion() }

func (n *Node) HasMoved(policy string) bool { return n.CatalogView().HasMoved(policy, n.CatalogTime) }

func (n *Node) OverrideEndsWithin(policy, key string, d time.Duration) bool {
	return n.CatalogView().OverrideEndsBy(policy, key, n.CatalogTime()+uint64(d))
}
