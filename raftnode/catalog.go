package raftnode

import (
	"context"
	"errors"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
	"golang.org/x/sync/semaphore"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm"
	"github.com/rlstore/rlstore/fsm/catalogfsm"
	"github.com/rlstore/rlstore/internal/poll"
	"github.com/rlstore/rlstore/raftnode/replica"
)

// catalogAnswer is the leader's answer to a command.
type catalogAnswer struct {
	Index  uint64            `json:"index"`
	Result catalogfsm.Result `json:"result"`
}

// peerTimeout is how long a change of the catalog waits for peers to apply it. Slower peers count as
// unreachable.
const peerTimeout = 2 * time.Second

// maxChanges is how many changes of the catalog may be in progress at once.
const maxChanges = 1 << 16

// catalogGroup is group 0, which replicates the catalog.
type catalogGroup struct {
	*group
	changes *semaphore.Weighted // one share for each change in progress; Pause takes all
	// currentAt is when this node's copy was last known to be up to date.
	currentAt atomic.Pointer[time.Time]
}

func openCatalog(n *Node, id uint32, first *raft.Configuration, complete bool) (*group, error) {
	g, err := openGroup(n, id, fsm.MachineOf(n.catalog), first, complete)
	if err == nil {
		g.Start(&catalogGroup{group: g, changes: semaphore.NewWeighted(maxChanges)})
	}
	return g, err
}

func (c *catalogGroup) FirstEntry(stamp uint64) ([]byte, error) {
	if c.catalog.View().SlotMapVersion() > 0 {
		return nil, nil
	}
	id := c.identity.Get()
	init := &catalogfsm.Init{ClusterID: id.ClusterID, SlotMap: api.EvenSlotMap(uint32(id.Shards)), Format: c.newestFormat(c.members())}
	if id.Bootstrap != nil {
		init.BucketMemory = id.Bootstrap.BucketMemory
	}
	return catalogfsm.Encode(stamp, catalogfsm.Command{Init: init})
}

func (c *catalogGroup) Serve(ctx context.Context) {
	defer c.beginServing()()
	_ = poll.Until(ctx, expireEvery, func() bool { c.expire(ctx); return false })
}

func (c *catalogGroup) Pause(ctx context.Context) (resume func(), err error) {
	if err := c.changes.Acquire(ctx, maxChanges); err != nil {
		return nil, err
	}
	return func() { c.changes.Release(maxChanges) }, nil
}

func (c *catalogGroup) Finish() {} // each caller of change waits by itself

// Catalog returns this node's copy of the catalog. It never changes: each change of the catalog
// makes a new one.
func (n *Node) Catalog() *catalogfsm.View { return n.catalog.View() }

// ChangeCatalog sends a command to the catalog's leader, and returns when every reachable node
// has applied it. With noForward, it fails unless this node is the leader; the error names the
// leader then. A removed node can't change the catalog, because it would not see the result.
// Errors are *api.Problem.
func (n *Node) ChangeCatalog(ctx context.Context, c catalogfsm.Command, noForward bool) (catalogfsm.Result, error) {
	if _, err := n.groupList().find(0); err != nil {
		return catalogfsm.Result{}, err
	}
	if n.RemovalStarted() {
		return catalogfsm.Result{}, api.NewProblem(api.Draining, "this node was removed from the cluster; use another node")
	}
	if c.SetAuth != nil && !c.SetAuth.Enabled {
		for _, m := range n.peers.Members() {
			if s, _ := n.peers.Status(m.ID); s.RootToken != "" {
				return catalogfsm.Result{}, api.NewProblem(api.Conflict, "auth can't be disabled, because node %s has a root token; restart all nodes without --root-token-file first", m.ID)
			}
		}
	}
	catalog := n.groupList().catalog()
	answer, err := onLeader(ctx, catalog.group, noForward, methodCatalog, c, catalog.change)
	switch {
	case err != nil:
		return catalogfsm.Result{}, err
	case answer.Result.Err != nil:
		return answer.Result, answer.Result.Err
	}
	catalog.awaitAppliedEverywhere(ctx, answer.Index)
	return answer.Result, nil
}

// change is ChangeCatalog on the leader. It does not wait for other nodes.
func (c *catalogGroup) change(ctx context.Context, cmd catalogfsm.Command) (catalogAnswer, error) {
	if err := c.changes.Acquire(ctx, 1); err != nil {
		return catalogAnswer{}, api.NewProblem(api.NoLeader, "the leadership of the catalog is being handed over; try again")
	}
	defer c.changes.Release(1)
	if !c.leading.Load() {
		return catalogAnswer{}, replica.NotLeader(0)
	}
	entry, err := catalogfsm.Encode(c.Time.Now(), cmd)
	if err != nil {
		if p := (*api.Problem)(nil); errors.As(err, &p) {
			return catalogAnswer{}, p
		}
		return catalogAnswer{}, api.NewProblem(api.InvalidRequest, "%v", err)
	}
	f := c.Apply(entry, replica.EnqueueTimeout)
	if err := replica.Await(ctx, f); err != nil {
		return catalogAnswer{}, replica.Outcome(0, err)
	}
	// Followers learn of a commit with the next entry, or after up to 400 ms. spread
	// waits for them, so add an empty entry now.
	c.Raft.Barrier(replica.EnqueueTimeout)
	return catalogAnswer{f.Index(), *f.Response().(*catalogfsm.Result)}, nil
}

// awaitAppliedEverywhere waits until every reachable node has applied the catalog up to index.
func (c *catalogGroup) awaitAppliedEverywhere(ctx context.Context, index uint64) {
	ctx, cancel := context.WithTimeout(ctx, peerTimeout)
	defer cancel()
	var wg sync.WaitGroup
	for _, m := range c.members() {
		if m.ID != c.NodeID && c.peers.IsSilent(m.ID) {
			continue
		}
		wg.Go(func() {
			if m.ID == c.NodeID {
				_ = awaitIndex(ctx, c.catalog, index)
				return
			}
			if err := c.peers.Call(ctx, m, methodApplied, index, nil); err != nil {
				c.Logger.Warn("a peer has not applied a change of the catalog yet", "peer", m.ID, "error", err)
			}
		})
	}
	wg.Wait()
}

// awaitIndex waits until the catalog is applied up to index.
func awaitIndex(ctx context.Context, catalog *catalogfsm.Machine, index uint64) error {
	return poll.Until(ctx, time.Millisecond, func() bool { _, applied := catalog.Last(); return applied >= index })
}

const (
	// expireEvery is how often the leader looks for expired overrides and tokens.
	expireEvery = time.Second
	// catalogTick is how often the leader writes cluster time to the catalog's log while there are
	// overrides or tokens that expire, in nanoseconds. A restart may lose at most that much time.
	catalogTick = 60 * 1_000_000_000
)

// CatalogTime returns an estimate of the catalog's cluster time. It is never ahead.
func (n *Node) CatalogTime() uint64 {
	stamp, _ := n.catalog.Last()
	groups := n.groupList()
	if groups == nil {
		return stamp
	}
	return groups[0].Time.Estimate(stamp)
}

// expire removes expired overrides and tokens. This node is the catalog's leader.
func (c *catalogGroup) expire(ctx context.Context) {
	next := c.catalog.View().NextExpiry()
	if next == math.MaxUint64 {
		return
	}
	now := c.Time.Now()
	if stamp, _ := c.catalog.Last(); now < next && now < stamp+catalogTick {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	if _, err := c.change(ctx, catalogfsm.Command{Expire: &catalogfsm.Expire{}}); err != nil {
		c.Logger.Debug("could not remove expired overrides and tokens; trying again", "error", err)
	}
}

// CatalogCurrent reports whether this node's copy of the catalog is up to date. If not, the node
// may lack recent policies, so it must not answer that a policy does not exist.
//
// A change of the catalog waits for this node for peerTimeout, unless others have not heard from it
// for longer than that. So if the copy was up to date once, it counts as such for peerTimeout.
func (n *Node) CatalogCurrent() bool { return n.groupList().catalogCurrent() }

// catalogCurrent is [Node.CatalogCurrent].
func (gs groups) catalogCurrent() bool { return gs != nil && gs.catalog().age() < peerTimeout }

// age returns how long ago this node's copy of the catalog was last known to be up to date.
func (c *catalogGroup) age() time.Duration {
	if c.identity.Get().Removed || c.catalog.View().SlotMapVersion() == 0 {
		return replica.Never
	}
	if c.leading.Load() {
		now := time.Now()
		c.currentAt.Store(&now)
		return 0
	}
	// A leader that serves has applied every change from before this node asked.
	s, _ := c.peers.Status(c.Leader())
	r, ok := s.Replica(0)
	if _, command := c.catalog.Last(); ok && r.Serving && command >= r.Command {
		c.currentAt.Store(&s.Asked)
	}
	if at := c.currentAt.Load(); at != nil {
		return time.Since(*at)
	}
	return replica.Never
}
