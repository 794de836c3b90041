package group

import (
	"errors"
	"fmt"
	"runtime"
	"slices"
	"strconv"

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
	var founders []member.Member
	if !id.Complete && id.Bootstrap != nil && id.Bootstrap.ClusterID == id.ClusterID {
		founders = id.Bootstrap.Members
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
	open := &openGroups{all: all, catalog: startCatalog(all[CatalogID])}
	for _, g := range all[1:] {
		open.shards = append(open.shards, startShard(g, buckets[g.ID], open.catalog, gs.metrics))
	}
	gs.open.Store(open)
	gs.cfg.Logger.Info("found the cluster", "cluster", id.ClusterID, "shards", id.Shards)
	return nil
}

// openGroup opens a group without starting it. buckets is nil for the catalog. See [replica.Open] for the
// parameters.
func (gs *Groups) openGroup(id uint32, founders []member.Member, complete bool) (_ *Group, buckets *fsm.Machine, err error) {
	cfg := gs.cfg
	machine := fsm.Adapt(cfg.Catalog)
	if id != CatalogID {
		buckets = fsm.NewWithOptions(id, fsm.Options{QuotaBytes: cfg.QuotaBytes})
		machine = fsm.Adapt(buckets)
	}
	g := &Group{
		ID: id, cfg: cfg, self: cfg.Self.ID, peers: cfg.Peers, logger: cfg.Logger.With("shard", Label(id)),
		time: clustertime.NewTimekeeper(cfg.Steady), ledBy: gs.ledBy, membersLock: semaphore.NewWeighted(1),
	}
	g.repairing.Store(g.repairState() != nil)
	g.Replica, err = replica.Open(replica.Config{
		ID: id, NodeID: g.self, Machine: machine, Time: g.time, Disk: cfg.Disk, Port: cfg.Port, Addresses: cfg.Peers,
		Format: cfg.activeFormat, RepairState: g.repairState, DiskFull: cfg.DiskFull,
		OnApply: cfg.OnApply, OnEvents: cfg.OnEvents, OnFatal: cfg.OnFatal,
		ElectionTimeout: cfg.ElectionTimeout, Metrics: gs.metrics, Logger: g.logger,
	}, founders, complete)
	if err != nil {
		return nil, nil, err
	}
	return g, buckets, nil
}

// setAside records that a group is lost, and moves its damaged files aside. It refuses if no
// other node has the data.
func (gs *Groups) setAside(group uint32, cause error) error {
	if !slices.ContainsFunc(gs.cfg.Identity.Get().Members, func(m member.Member) bool { return m.ID != gs.cfg.Self.ID }) {
		return fmt.Errorf("%w. This is the only node in its cluster, so no other node has the data: "+
			"restore a backup of data directory %s, or salvage what can be read with 'rlstore recover --data-dir %[2]s'",
			cause, gs.cfg.DataDir)
	}
	if err := gs.cfg.Identity.SetRepairState(group, &disk.RepairState{Group: group}); err != nil {
		return err
	}
	if err := gs.cfg.Disk.SetAside(group); err != nil {
		return fmt.Errorf("%w, and %w", cause, err)
	}
	gs.repairs.WithLabelValues(strconv.Itoa(int(group))).Inc()
	gs.cfg.Logger.Error("damaged files were moved to damaged/ in the data directory; "+
		"this node can't vote until the leader has sent the data again", "shard", Label(group), "error", cause)
	return nil
}
