package group

import (
	"errors"
	"fmt"
	"runtime"
	"slices"
	"strconv"

	"github.com/hashicorp/raft"
	"golang.org/x/sync/errgroup"
	"golang.org/x/sync/semaphore"

	"github.com/rlstore/rlstore/fsm"
	"github.com/rlstore/rlstore/raftnode/clustertime"
	"github.com/rlstore/rlstore/raftnode/disk"
	"github.com/rlstore/rlstore/raftnode/member"
	"github.com/rlstore/rlstore/raftnode/replica"
)

// Open opens and starts the catalog and every shard of the cluster that node.json names.
func (gs *Groups) Open() error {
	id := gs.cfg.Identity.Get()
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
	all, buckets := make([]*Group, id.Shards+1), make([]*fsm.Machine, id.Shards+1)
	var opening errgroup.Group
	opening.SetLimit(runtime.GOMAXPROCS(0))
	for i := range uint32(len(all)) {
		opening.Go(func() (err error) {
			all[i], buckets[i], err = gs.openGroup(i, founders, id.Complete)
			if errors.Is(err, disk.ErrDamaged) {
				if err = gs.setAside(i, err); err == nil {
					all[i], buckets[i], err = gs.openGroup(i, nil, true)
				}
			}
			return err
		})
	}
	err := opening.Wait()
	if err == nil && !id.Complete {
		err = gs.cfg.Identity.Update(func(id *disk.Identity) error { id.Complete = true; return nil })
	}
	if err != nil {
		_ = closeAll(all)
		return err
	}
	open := &openGroups{all: all, catalog: startCatalog(all[CatalogID], gs.cfg)}
	for _, g := range all[1:] {
		open.shards = append(open.shards, startShard(g, buckets[g.ID], open.catalog, gs.cfg))
	}
	gs.open.Store(open)
	gs.cfg.Replica.Logger.Info("found the cluster", "cluster", id.ClusterID, "shards", id.Shards)
	return nil
}

// openGroup opens a group without starting it. buckets is nil for the catalog. See [replica.Open] for the
// parameters.
func (gs *Groups) openGroup(id uint32, founders *raft.Configuration, complete bool) (_ *Group, buckets *fsm.Machine, err error) {
	cfg := gs.cfg.Replica
	cfg.ID, cfg.Time, cfg.Logger = id, clustertime.NewTimekeeper(gs.cfg.Steady), cfg.Logger.With("shard", Label(id))
	cfg.RepairState = func() *disk.RepairState { return gs.cfg.Identity.RepairState(id) }
	if id == CatalogID {
		cfg.Machine = fsm.Adapt(gs.cfg.Catalog)
	} else {
		buckets = fsm.NewWithOptions(id, fsm.Options{QuotaBytes: gs.cfg.QuotaBytes})
		cfg.Machine = fsm.Adapt(buckets)
	}
	r, err := replica.Open(cfg, founders, complete)
	if err != nil {
		return nil, nil, err
	}
	g := &Group{
		Replica: r, identity: gs.cfg.Identity, peers: gs.cfg.Peers, view: gs.cfg.Catalog.View, format: gs.cfg.ActiveFormat,
		ledBy: gs.ledBy, membersLock: semaphore.NewWeighted(1),
	}
	g.repairing.Store(cfg.RepairState() != nil)
	return g, buckets, nil
}

// setAside records that a group is lost, and moves its damaged files aside. It refuses if no
// other node has the data.
func (gs *Groups) setAside(group uint32, cause error) error {
	if !slices.ContainsFunc(gs.cfg.Identity.Get().Members, func(m member.Member) bool { return m.ID != gs.cfg.Replica.NodeID }) {
		return fmt.Errorf("%w. This is the only node in its cluster, so no other node has the data: "+
			"restore a backup of data directory %s, or salvage what can be read with 'rlstore recover --data-dir %[2]s'",
			cause, gs.cfg.DataDir)
	}
	if err := gs.cfg.Identity.SetRepairState(group, &disk.RepairState{Group: group}); err != nil {
		return err
	}
	if err := gs.cfg.Replica.Disk.SetAside(group); err != nil {
		return fmt.Errorf("%w, and %w", cause, err)
	}
	gs.repairs.WithLabelValues(strconv.Itoa(int(group))).Inc()
	gs.cfg.Replica.Logger.Error("damaged files were moved to damaged/ in the data directory; "+
		"this node can't vote until the leader has sent the data again", "shard", Label(group), "error", cause)
	return nil
}
