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
func (s *Set) Open() error {
	id := s.cfg.Identity.Get()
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
			all[i], buckets[i], err = s.openGroup(i, founders, id.Complete)
			if errors.Is(err, disk.ErrDamaged) {
				if err = s.setAside(i, err); err == nil {
					all[i], buckets[i], err = s.openGroup(i, nil, true)
				}
			}
			return err
		})
	}
	err := opening.Wait()
	if err == nil && !id.Complete {
		err = s.cfg.Identity.Update(func(id *disk.Identity) error { id.Complete = true; return nil })
	}
	if err != nil {
		_ = closeAll(all)
		return err
	}
	open := &openGroups{all: all, catalog: startCatalog(all[CatalogID], s.cfg)}
	for _, g := range all[1:] {
		open.shards = append(open.shards, startShard(g, buckets[g.ID], open.catalog, s.cfg))
	}
	s.open.Store(open)
	s.cfg.Replica.Logger.Info("found the cluster", "cluster", id.ClusterID, "shards", id.Shards)
	return nil
}

// openGroup opens a group without starting it. buckets is nil for the catalog. See [replica.Open] for the
// parameters.
func (s *Set) openGroup(id uint32, founders *raft.Configuration, complete bool) (_ *Group, buckets *fsm.Machine, err error) {
	cfg := s.cfg.Replica
	cfg.ID, cfg.Time, cfg.Logger = id, clustertime.NewTimekeeper(s.cfg.Steady), cfg.Logger.With("shard", Label(id))
	cfg.Loss = func() *disk.Loss { return s.cfg.Identity.Loss(id) }
	if id == CatalogID {
		cfg.Machine = fsm.Adapt(s.cfg.Catalog)
	} else {
		buckets = fsm.NewWithOptions(id, fsm.Options{QuotaBytes: s.cfg.QuotaBytes})
		cfg.Machine = fsm.Adapt(buckets)
	}
	r, err := replica.Open(cfg, founders, complete)
	if err != nil {
		return nil, nil, err
	}
	g := &Group{
		Replica: r, identity: s.cfg.Identity, peers: s.cfg.Peers, view: s.cfg.Catalog.View, format: s.cfg.ActiveFormat,
		ledBy: s.ledBy, membersLock: semaphore.NewWeighted(1),
	}
	g.repairing.Store(cfg.Loss() != nil)
	return g, buckets, nil
}

// setAside records that a group is lost, and moves its damaged files aside. It refuses if no
// other node has the data.
func (s *Set) setAside(group uint32, cause error) error {
	if !slices.ContainsFunc(s.cfg.Identity.Get().Members, func(m member.Member) bool { return m.ID != s.cfg.Replica.NodeID }) {
		return fmt.Errorf("%w. This is the only node in its cluster, so no other node has the data: "+
			"restore a backup of data directory %s, or salvage what can be read with 'rlstore recover --data-dir %[2]s'",
			cause, s.cfg.DataDir)
	}
	if err := s.cfg.Identity.SetLoss(group, &disk.Loss{Group: group}); err != nil {
		return err
	}
	if err := s.cfg.Replica.Disk.SetAside(group); err != nil {
		return fmt.Errorf("%w, and %w", cause, err)
	}
	s.repairs.WithLabelValues(strconv.Itoa(int(group))).Inc()
	s.cfg.Replica.Logger.Error("damaged files were moved to damaged/ in the data directory; "+
		"this node can't vote until the leader has sent the data again", "shard", Label(group), "error", cause)
	return nil
}
