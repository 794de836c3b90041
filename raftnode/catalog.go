package raftnode

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/catalogfsm"
	"github.com/rlstore/rlstore/internal/poll"
	"github.com/rlstore/rlstore/raftnode/peers"
	"github.com/rlstore/rlstore/raftnode/replica"
)

// catalogAnswer is the leader's answer to a command.
type catalogAnswer struct {
	Index  uint64            `json:"index"`
	Result catalogfsm.Result `json:"result"`
}

// peerApplyTimeout is how long a catalog change waits for peers to apply it. Slower peers count as
// unreachable.
const peerApplyTimeout = 2 * time.Second

// maxChanges is how many catalog changes may be in progress at once.
const maxChanges = 1 << 16

// catalogGroup is group 0, which replicates the catalog.
type catalogGroup struct {
	*group
	changes *semaphore.Weighted // each change in progress holds one unit; Pause takes them all
	// currentAt is when this node's copy was last known to be up to date.
	currentAt atomic.Pointer[time.Time]
}

// FirstEntry implements [replica.Service]. The entry sets the cluster's id, slot map and format.
func (c *catalogGroup) FirstEntry(stamp uint64) ([]byte, error) {
	if c.state.catalog.View().SlotMapVersion() > 0 {
		return nil, nil
	}
	id := c.state.identity.Get()
	init := &catalogfsm.Init{
		ClusterID: id.ClusterID, SlotMap: api.EvenSlotMap(uint32(id.Shards)), Format: c.state.newestFormat(c.members()),
	}
	if id.Bootstrap != nil {
		init.BucketMemory = id.Bootstrap.BucketMemory
	}
	return catalogfsm.Encode(stamp, catalogfsm.Command{Init: init})
}

// Serve implements [replica.Service].
func (c *catalogGroup) Serve(ctx context.Context) {
	defer c.beginServing()()
	poll.Every(ctx, expireEvery, c.expire)
}

// Pause implements [replica.Service].
func (c *catalogGroup) Pause(ctx context.Context) (resume func(), err error) {
	if err := c.changes.Acquire(ctx, maxChanges); err != nil {
		return nil, err
	}
	return func() { c.changes.Release(maxChanges) }, nil
}

// Finish implements [replica.Service]. It has nothing to do, because each change waits for its own entry.
func (c *catalogGroup) Finish() {}

// Catalog returns an immutable view of this node's copy of the catalog.
func (n *Node) Catalog() *catalogfsm.View { return n.catalog.View() }

// ChangeCatalog sends a command to the catalog's leader, and returns when every reachable node has applied
// it. With noForward, a follower returns an error that names the leader instead. A removed node can't change
// the catalog, because it would not see the result. Errors are *api.Problem.
func (n *Node) ChangeCatalog(ctx context.Context, c catalogfsm.Command, noForward bool) (catalogfsm.Result, error) {
	if err := n.groups().checkFormed(); err != nil {
		return catalogfsm.Result{}, err
	}
	if n.RemovalStarted() {
		return catalogfsm.Result{}, errRemoved
	}
	if c.SetAuth != nil && !c.SetAuth.Enabled {
		if err := n.checkNoRootToken(); err != nil {
			return catalogfsm.Result{}, err
		}
	}
	catalog := n.groups().catalog
	answer, err := onLeaderOrRedirect(ctx, catalog.group, noForward, peers.MethodCatalog, c, catalog.change)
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
		return catalogAnswer{}, api.NewProblem(api.NoLeader, "leadership of the catalog is being handed over; try again")
	}
	defer c.changes.Release(1)
	if !c.serving.Load() {
		return catalogAnswer{}, replica.NotLeader(catalogID)
	}
	entry, err := catalogfsm.Encode(c.Time.Now(), cmd)
	if err != nil {
		if p := (*api.Problem)(nil); errors.As(err, &p) {
			return catalogAnswer{}, p
		}
		return catalogAnswer{}, api.NewProblem(api.InvalidRequest, "%v", err)
	}
	f := c.Propose(entry)
	if err := c.awaitCommit(ctx, f); err != nil {
		return catalogAnswer{}, err
	}
	// Followers learn of a commit with the next entry, or after up to 400 ms. Append an empty entry now,
	// so that awaitAppliedEverywhere doesn't have to wait that long.
	c.Raft.Barrier(replica.EnqueueTimeout)
	return catalogAnswer{f.Index(), *f.Response().(*catalogfsm.Result)}, nil
}

// awaitAppliedEverywhere waits until every reachable node has applied the catalog up to index.
func (c *catalogGroup) awaitAppliedEverywhere(ctx context.Context, index uint64) {
	ctx, cancel := context.WithTimeout(ctx, peerApplyTimeout)
	defer cancel()
	var wg sync.WaitGroup
	for _, m := range c.members() {
		if m.ID != c.NodeID && c.state.peers.IsSilent(m.ID) {
			continue
		}
		wg.Go(func() {
			if m.ID == c.NodeID {
				_ = awaitIndex(ctx, c.state.catalog, index)
				return
			}
			if err := c.awaitPeer(ctx, m, index); err != nil {
				c.Logger.Warn("a peer has not applied a catalog change yet", "peer", m.ID, "error", err)
			}
		})
	}
	wg.Wait()
}

// awaitPeer waits until a peer has applied the catalog up to index. It retries failed calls, because the peer
// may still trust its copy (see CatalogCurrent), unless the peer's process has ended or it has gone silent.
func (c *catalogGroup) awaitPeer(ctx context.Context, m Member, index uint64) (err error) {
	_ = poll.Until(ctx, 20*time.Millisecond, func() bool {
		err = c.state.peers.Call(ctx, m, peers.MethodApplied, index, nil)
		return err == nil || errors.Is(err, syscall.ECONNREFUSED) || c.state.peers.IsSilent(m.ID)
	})
	return err
}

// awaitIndex waits until the catalog is applied up to index.
func awaitIndex(ctx context.Context, catalog *catalogfsm.Machine, index uint64) error {
	return poll.Until(ctx, time.Millisecond, func() bool { _, applied := catalog.Last(); return applied >= index })
}

// CatalogCurrent reports whether this node's copy of the catalog is up to date. If not, the node
// may lack recent policies, so it must not answer that a policy does not exist. Call it before
// reading the catalog: a view from before the call may be stale.
//
// A copy stays current for peerApplyTimeout after it was last verified. This is safe because every
// change waits that long for this node, unless the node has been silent for even longer.
func (n *Node) CatalogCurrent() bool { return n.groups().catalogCurrent() }

// catalogCurrent is [Node.CatalogCurrent].
func (gs *groups) catalogCurrent() bool { return gs.formed() && gs.catalog.age() < peerApplyTimeout }

// age returns how long ago this node's copy of the catalog was last known to be up to date.
func (c *catalogGroup) age() time.Duration {
	if c.state.identity.Get().Removed || c.state.catalog.View().SlotMapVersion() == 0 {
		return replica.Never
	}
	if c.serving.Load() {
		c.currentAt.Store(new(time.Now()))
		return 0
	}
	// A serving leader has applied every change that was confirmed before this node asked for its
	// status.
	s, _ := c.state.peers.Status(c.Leader())
	r, ok := s.Replica(catalogID)
	if _, command := c.state.catalog.Last(); ok && r.Serving && command >= r.Command {
		c.currentAt.Store(&s.Asked)
	}
	if at := c.currentAt.Load(); at != nil {
		return time.Since(*at)
	}
	return replica.Never
}

var errRemoved = api.NewProblem(api.Draining, "this node was removed from the cluster; use another node")

// FreshCatalog returns this node's copy of the catalog, or a problem if it may be out of date.
func (n *Node) FreshCatalog() (*catalogfsm.View, error) {
	switch {
	case n.RemovalStarted():
		return nil, errRemoved
	case !n.CatalogCurrent():
		return nil, api.NewProblem(api.NoLeader,
			"this node does not have all the policies and tokens yet, because it is starting or has lost contact with the catalog's leader")
	}
	return n.Catalog(), nil
}
