package group

import (
	"errors"
	"fmt"
	"log/slog"
	"runtime"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
	"golang.org/x/sync/errgroup"
	"golang.org/x/sync/semaphore"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm"
	"github.com/rlstore/rlstore/fsm/catalogfsm"
	"github.com/rlstore/rlstore/fsm/header"
	"github.com/rlstore/rlstore/internal/describe"
	"github.com/rlstore/rlstore/raftnode/clustertime"
	"github.com/rlstore/rlstore/raftnode/disk"
	"github.com/rlstore/rlstore/raftnode/member"
	"github.com/rlstore/rlstore/raftnode/mesh"
	"github.com/rlstore/rlstore/raftnode/peers"
	"github.com/rlstore/rlstore/raftnode/replica"
)

// Config is what the groups need from their node.
type Config struct {
	Self           member.Member
	DataDir        string // for errors
	Disk           disk.Disk
	NodeFile       *disk.NodeFile
	Port           *mesh.Port
	Peers          *peers.Tracker
	CatalogMachine *catalogfsm.Machine
	SteadyClock    *clustertime.SteadyClock
	WallClock      clustertime.Clock
	Logger         *slog.Logger
	CallerMemory   int // see [fsm.Options]
	// RemovalBegun reports whether the cluster has removed a node, or has begun to.
	RemovalBegun func(id member.ID) bool

	// See [replica.Config] for the rest.
	ElectionTimeout time.Duration
	SyncEvery       time.Duration // only for shards: the catalog always waits for the disk
	DiskFull        func() bool
	OnApply         func(group uint32, l *raft.Log, result any)
	OnFatal         func(error)
}

// activeFormat returns the format that the cluster has agreed on. At startup, node.json is ahead of the catalog.
func (c *Config) activeFormat() uint8 {
	return max(c.CatalogMachine.View().Format, c.NodeFile.Get().ClusterFormat)
}

// Groups holds the groups of a node. It is empty until the node is in a cluster and has called [Groups.Open].
type Groups struct {
	cfg  *Config
	open atomic.Pointer[openGroups] // never nil; replaced once, by Open
}

type openGroups struct {
	catalog *Catalog
	shards  []*Shard // shard 1 is at index 0
	all     []*Group // indexed by id
}

// New returns the groups of a node, which are not open yet.
func New(cfg Config) *Groups {
	gs := &Groups{cfg: &cfg}
	gs.open.Store(&openGroups{})
	return gs
}

// Open opens and starts the catalog and every shard of the cluster that node.json names.
func (gs *Groups) Open() error {
	state := gs.cfg.NodeFile.Get()
	// Most of the work is reading snapshots and logs, so open as many groups at once as there are
	// processors.
	all := make([]*Group, state.Shards+1)
	shardMachines := make([]*fsm.Machine, state.Shards+1)
	var opening errgroup.Group
	opening.SetLimit(runtime.GOMAXPROCS(0))
	for i := range uint32(len(all)) {
		opening.Go(func() (err error) {
			all[i], shardMachines[i], err = gs.openGroup(i)
			if errors.Is(err, disk.ErrDamaged) {
				if err = gs.setAside(i, err); err == nil {
					all[i], shardMachines[i], err = gs.openGroup(i)
				}
			}
			return err
		})
	}
	err := opening.Wait()
	if err == nil && !state.GroupsCreated {
		err = gs.cfg.NodeFile.Update(func(state *disk.NodeState) error { state.GroupsCreated = true; return nil })
	}
	if err != nil {
		_ = closeAll(all)
		return err
	}
	open := &openGroups{all: all, catalog: startCatalog(all[CatalogID])}
	for _, g := range all[1:] {
		open.shards = append(open.shards, startShard(g, shardMachines[g.ID], open.catalog))
	}
	gs.open.Store(open)
	gs.cfg.Logger.Info("found the cluster", "cluster", state.ClusterID, "shards", state.Shards)
	return nil
}

// openGroup opens a group without starting it. It also returns a shard's buckets.
func (gs *Groups) openGroup(id uint32) (*Group, *fsm.Machine, error) {
	cfg := gs.cfg
	var shardMachine *fsm.Machine
	var syncEvery time.Duration
	machine := replica.Adapt(cfg.CatalogMachine)
	if id != CatalogID {
		shardMachine = fsm.New(id, fsm.Options{CallerMemory: cfg.CallerMemory})
		machine, syncEvery = replica.Adapt(shardMachine), cfg.SyncEvery
	}
	g := &Group{
		ID: id, cfg: cfg, self: cfg.Self.ID, peers: cfg.Peers, logger: cfg.Logger.With("shard", describe.ShardID(id)),
		clusterTime: clustertime.NewTimekeeper(cfg.SteadyClock), countLeaderships: gs.countLeaderships,
		membersLock: semaphore.NewWeighted(1),
	}
	g.wasDamaged = g.repairState() != nil
	g.repairing.Store(g.wasDamaged)
	node := cfg.NodeFile.Get()
	firstStart := !node.GroupsCreated && !g.wasDamaged
	var founders []member.Member
	if firstStart && node.Plan != nil && node.Plan.ClusterID == node.ClusterID {
		founders = node.Plan.Members
	}
	var err error
	g.Replica, err = replica.Open(replica.Config{
		ID: id, MemberID: g.self, Machine: machine, ClusterTime: g.clusterTime,
		Disk: cfg.Disk, Port: cfg.Port, Addresses: cfg.Peers,
		FirstStart: firstStart, FirstMembers: founders,
		Format: cfg.activeFormat, RepairState: g.repairState, DiskFull: cfg.DiskFull,
		SyncEvery: syncEvery, MustSync: fsm.MustSync,
		OnApply:         cfg.OnApply,
		OnFatal:         func(err error) { cfg.OnFatal(fmt.Errorf("%s: %w", cfg.DataDir, err)) },
		ElectionTimeout: cfg.ElectionTimeout, Logger: g.logger,
	})
	if err != nil {
		return nil, nil, err
	}
	return g, shardMachine, nil
}

// ErrNoCluster is the error until the groups are open.
var ErrNoCluster = api.NewProblem(api.NoLeader, "this node is not in a cluster yet; 'rlstore status' says why")

// All returns all groups, indexed by id.
func (gs *Groups) All() []*Group { return gs.open.Load().all }

// Shards returns the shards. Shard 1 is at index 0.
func (gs *Groups) Shards() []*Shard { return gs.open.Load().shards }

// Catalog returns the catalog's group, or [ErrNoCluster].
func (gs *Groups) Catalog() (*Catalog, error) {
	if c := gs.open.Load().catalog; c != nil {
		return c, nil
	}
	return nil, ErrNoCluster
}

// Shard returns a shard, or nil if this node has no such shard.
func (gs *Groups) Shard(id uint32) *Shard {
	shards := gs.Shards()
	if id == CatalogID || int64(id) > int64(len(shards)) {
		return nil
	}
	return shards[id-1]
}

// Group returns a group, or an error for the caller if it doesn't exist.
func (gs *Groups) Group(id uint32) (*Group, error) {
	switch all := gs.All(); {
	case len(all) == 0:
		return nil, ErrNoCluster
	case int64(id) >= int64(len(all)):
		return nil, api.NewProblem(api.NotFound,
			"there is no shard %d; shards are numbered 1 to %d, and 0 is the catalog", id, len(all)-1)
	default:
		return all[id], nil
	}
}

// ActiveFormat returns the format that the cluster has agreed on.
func (gs *Groups) ActiveFormat() uint8 { return gs.cfg.activeFormat() }

// NewestFormat returns the newest format that all these members are known to support.
func (gs *Groups) NewestFormat(members []member.Member) uint8 {
	newest := header.Newest
	for _, m := range members {
		if status, ok := gs.cfg.Peers.Status(m.ID); ok {
			newest = min(newest, status.NewestFormat)
		} else if m.ID != gs.cfg.Self.ID {
			newest = 0
		}
	}
	return max(newest, gs.ActiveFormat())
}

// Close closes all groups.
func (gs *Groups) Close() error {
	err := closeAll(gs.All())
	for _, s := range gs.Shards() {
		s.coalescer.Close()
	}
	return err
}

// closeAll closes groups concurrently, because each may wait for its disk and peers. It skips nil ones.
func closeAll(groups []*Group) error {
	var closing errgroup.Group
	for _, g := range groups {
		if g != nil {
			closing.Go(g.Replica.Close)
		}
	}
	return closing.Wait()
}
