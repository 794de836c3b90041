package raftnode

import (
	"errors"
	"fmt"
	"runtime"
	"slices"
	"strconv"
	"time"

	"github.com/hashicorp/raft"
	"golang.org/x/sync/errgroup"
	"golang.org/x/sync/semaphore"

	"github.com/rlstore/rlstore/fsm"
	"github.com/rlstore/rlstore/raftnode/clustertime"
	"github.com/rlstore/rlstore/raftnode/disk"
	"github.com/rlstore/rlstore/raftnode/replica"
)

// openGroups opens the catalog and every shard.
func (n *Node) openGroups() error {
	id := n.identity.Get()
	var founders *raft.Configuration
	if !id.Complete && id.Bootstrap != nil && id.Bootstrap.ClusterID == id.ClusterID {
		founders = &raft.Configuration{}
		for _, m := range id.Bootstrap.Members {
			founders.Servers = append(founders.Servers, raft.Server{
				Suffrage: raft.Voter, ID: raft.ServerID(m.ID), Address: raft.ServerAddress(m.Raft),
			})
		}
	}
	// Most of the work is reading snapshots and logs, so open as many groups at once as there are
	// processors.
	gs := &groups{shards: make([]*shard, id.Shards), all: make([]*group, id.Shards+1)}
	var opening errgroup.Group
	opening.SetLimit(runtime.GOMAXPROCS(0))
	for i := range gs.all {
		opening.Go(func() error { return n.openOrSetAside(gs, uint32(i), founders, id.Complete) })
	}
	err := opening.Wait()
	if err == nil && !id.Complete {
		err = n.identity.Update(func(id *disk.Identity) error { id.Complete = true; return nil })
	}
	if err != nil {
		_ = gs.close()
		return err
	}
	n.opened.Store(gs)
	close(n.formed)
	n.logger.Info("found the cluster", "cluster", id.ClusterID, "shards", id.Shards)
	return nil
}

// openOrSetAside opens a group. If its files are damaged, it moves them aside and opens the group empty.
func (n *Node) openOrSetAside(gs *groups, id uint32, founders *raft.Configuration, complete bool) error {
	err := n.openGroup(gs, id, founders, complete)
	if !errors.Is(err, disk.ErrDamaged) {
		return err
	}
	if err := n.moveAside(id, err); err != nil {
		return err
	}
	return n.openGroup(gs, id, nil, true)
}

// moveAside records that a group is lost, and moves its damaged files aside. It refuses if no
// other node has the data.
func (n *Node) moveAside(group uint32, cause error) error {
	if !slices.ContainsFunc(n.identity.Get().Members, func(m Member) bool { return m.ID != n.self.ID }) {
		return fmt.Errorf("%w. This is the only node in its cluster, so no other node has the data: "+
			"restore a backup of data directory %s, or salvage what can be read with 'rlstore recover --data-dir %[2]s'",
			cause, n.cfg.DataDir)
	}
	if err := n.identity.SetLoss(group, &disk.Loss{Group: group}); err != nil {
		return err
	}
	if err := n.disk.SetAside(group); err != nil {
		return fmt.Errorf("%w, and %w", cause, err)
	}
	n.metrics.repairs.WithLabelValues(strconv.Itoa(int(group))).Inc()
	n.logger.Error("damaged files were moved to damaged/ in the data directory; "+
		"this node can't vote until the leader has sent the data again", "shard", groupLabel(group), "error", cause)
	return nil
}

// openGroup opens and starts one group, and stores it in gs. See [replica.Open] for the parameters.
func (n *Node) openGroup(gs *groups, id uint32, founders *raft.Configuration, complete bool) error {
	if id == catalogID {
		g, err := n.openReplica(id, fsm.Adapt(n.catalog), founders, complete)
		if err == nil {
			gs.all[id], gs.catalog = g, &catalogGroup{group: g, changes: semaphore.NewWeighted(maxChanges)}
			g.Start(gs.catalog)
		}
		return err
	}
	b := fsm.New(id)
	g, err := n.openReplica(id, fsm.Adapt(b), founders, complete)
	if err == nil {
		gs.all[id], gs.shards[id-1] = g, &shard{g, replica.NewCoalescer(id, g, g.Time, b.Stats, g.Metrics), b}
		g.Start(gs.shard(id))
	}
	return err
}

// openReplica returns a group whose replica is open but not started. See [replica.Open].
func (n *Node) openReplica(id uint32, m fsm.AnyMachine, founders *raft.Configuration, complete bool) (g *group, err error) {
	g = &group{state: n.nodeState, membersLock: semaphore.NewWeighted(1)}
	if n.identity.Loss(id) != nil {
		g.repair = &repair{group: g, start: time.Now()}
	}
	g.Replica, err = replica.Open(replica.Config{
		ID: id, NodeID: n.self.ID, Machine: m, Time: clustertime.NewTimekeeper(n.steady),
		Disk: n.disk, Port: n.port, Addresses: n.peers,
		Loss:     func() *disk.Loss { return n.identity.Loss(id) },
		DiskFull: n.space.full.Load,
		OnApply: func(l *raft.Log) {
			if id == catalogID {
				n.saveFormat()
			}
			n.cfg.OnApply(id, l)
		},
		OnEvents:        n.cfg.OnEvents,
		OnFatal:         func(err error) { n.fail(fmt.Errorf("%s: %w", n.cfg.DataDir, err)) },
		ElectionTimeout: n.cfg.ElectionTimeout,
		Metrics:         n.metrics.replicas, Logger: n.logger.With("shard", groupLabel(id)),
	}, founders, complete)
	return g, err
}
