package raftnode

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
	"golang.org/x/sync/errgroup"

	"github.com/rlstore/rlstore/fsm/catalogfsm"
	"github.com/rlstore/rlstore/internal/poll"
	"github.com/rlstore/rlstore/raftnode/bootstrap"
	"github.com/rlstore/rlstore/raftnode/clustertime"
	"github.com/rlstore/rlstore/raftnode/disk"
	"github.com/rlstore/rlstore/raftnode/mesh"
	"github.com/rlstore/rlstore/raftnode/peers"
)

// Member is one node of the cluster.
type Member = disk.Member

// Node is one node of the cluster.
type Node struct {
	*environment
	Shards  *Shards
	logger  *slog.Logger
	disk    disk.Disk
	port    *mesh.Port
	metrics *Metrics

	bootstrap *bootstrap.Bootstrap
	formed    chan struct{} // closed when the groups are open

	// unapproved is set once the members say that an operator has to approve this node; see waits.
	unapproved atomic.Bool

	draining atomic.Int32 // how many calls of Drain and StandDown keep the node from leading
	space    diskSpace
	failOnce sync.Once
	stop     context.CancelFunc
	done     sync.WaitGroup // goroutines that Close waits for
}

// Open locks the data directory and starts the node. It returns before the node is in a
// cluster: wait for Formed. If it returns an error, it has closed cfg.Listener.
func Open(cfg Config) (_ *Node, err error) {
	cfg.setDefaults()
	defer func() {
		if err != nil {
			cfg.Listener.Close()
		}
	}()
	data, err := cfg.OpenDisk()
	if err != nil {
		return nil, err
	}
	defer func() {
		if err != nil {
			data.Close()
		}
	}()
	start := bootstrap.Config{
		Name: cfg.NodeID, Self: Member{Raft: cfg.RaftAdvertise, HTTP: cfg.HTTPAdvertise}, DataDir: cfg.DataDir, Expect: cfg.BootstrapExpect, Join: cfg.Join, Shards: cfg.Shards, Memory: cfg.Memory,
	}
	id, err := bootstrap.Load(data, start)
	if err != nil {
		return nil, err
	}
	if err := checkFormat(id.Get(), cfg.DataDir); err != nil {
		return nil, err
	}
	start.Self.ID = id.Get().NodeID
	n := &Node{
		environment: &environment{
			cfg: cfg, self: start.Self, identity: id, steady: clustertime.NewSteady(cfg.Clock), catalog: catalogfsm.New(),
		},
		logger: cfg.Logger.With("node", start.Self.ID), disk: data, formed: make(chan struct{}),
	}
	n.metrics = newMetrics(n)
	n.port = mesh.New(mesh.Config{
		Listener: cfg.Listener, Advertise: cfg.RaftAdvertise, Identity: n.hello,
		Dial: cfg.Dial, OnDisconnect: func(ctx context.Context, id string) { n.onDisconnect(ctx, disk.ID(id)) }, Logger: n.logger,
	})
	n.Shards = &Shards{n.environment, n.port}
	n.peers = peers.New(peers.Config{
		Self: n.self, Members: id.Get().Members, Port: n.port, Clock: n.steady, Status: n.status,
		Joined:    func() []Member { return n.groupList().joined() },
		IsRemoved: n.isRemoved,
		Save:      n.identity.SetMembers, OnFatal: n.fail, Logger: n.logger,
	})
	n.bootstrap = bootstrap.New(start, id, n.peers, n.logger)
	n.handle()

	ctx, stop := context.WithCancel(context.Background())
	n.stop = stop
	n.done.Go(func() { n.steady.Run(ctx) })
	if id.Get().ClusterID != "" { // now rather than in run, so that Open returns the error
		if err := n.openGroups(); err != nil {
			stop()
			n.port.Close()
			return nil, err
		}
	}
	n.port.Start()
	n.done.Go(func() { n.run(ctx) })
	return n, nil
}

// run finds or starts a cluster if the node is not in one, then runs all background tasks until
// ctx ends.
func (n *Node) run(ctx context.Context) {
	if n.groups.Load() == nil {
		err := n.bootstrap.Run(ctx)
		if err == nil {
			err = n.openGroups()
		}
		if err != nil {
			if ctx.Err() == nil {
				n.fail(err)
			}
			return
		}
	}
	every := func(interval time.Duration, f func(context.Context)) {
		n.done.Go(func() { _ = poll.Until(ctx, interval, func() bool { f(ctx); return false }) })
	}
	// This node can't serve before it knows how far the catalog's leader is.
	n.done.Go(func() { n.peers.Run(ctx, func() bool { return n.groupList().catalog().age() > time.Second }) })
	every(time.Second, n.checkRemoved)
	every(time.Second, func(ctx context.Context) {
		for _, g := range n.groupList() {
			if !n.space.full.Load() {
				g.SnapshotIfDue(ctx, n.cfg.SnapshotBytes, n.cfg.TrailingBytes)
			}
		}
	})
	every(time.Second, n.checkSpace)
	every(leaderlessAfter, n.warnOfLostLeaders)
	every(time.Second, n.requireAuth)
	every(time.Second, func(context.Context) { n.saveFormat() }) // a snapshot can change it, too
	every(time.Second, n.groupList().catalog().saveAuth)
	every(balanceEvery, func(ctx context.Context) {
		if n.mustNotLead() {
			n.groupList().giveUpLeaderships(ctx)
		} else {
			n.groupList().balance(ctx)
		}
	})
	every(balanceEvery, n.groupList().promote)
	n.done.Go(func() { n.bootstrap.CheckJoin(ctx) })
	for _, g := range n.groupList() {
		if g.repair != nil {
			n.done.Go(func() { g.repair.run(ctx) })
		}
	}
	_ = poll.Until(ctx, time.Second, func() bool { return n.joinGroups(ctx) })
}

// openGroups opens the catalog and every shard.
func (n *Node) openGroups() error {
	id := n.identity.Get()
	var first *raft.Configuration
	if !id.Complete && id.Bootstrap != nil && id.Bootstrap.ClusterID == id.ClusterID {
		first = &raft.Configuration{}
		for _, m := range id.Bootstrap.Members {
			first.Servers = append(first.Servers, raft.Server{
				Suffrage: raft.Voter, ID: raft.ServerID(m.ID), Address: raft.ServerAddress(m.Raft),
			})
		}
	}
	// Most of the work is to read snapshots and logs, so open as many groups at once as there are
	// processors.
	groups := make(groups, id.Shards+1)
	var opening errgroup.Group
	opening.SetLimit(runtime.GOMAXPROCS(0))
	for i := range groups {
		opening.Go(func() (err error) {
			groups[i], err = openOrSetAside(n, uint32(i), first, id.Complete)
			return err
		})
	}
	err := opening.Wait()
	if err == nil && !id.Complete {
		err = n.identity.Update(func(id *disk.Identity) error { id.Complete = true; return nil })
	}
	if err != nil {
		for _, g := range groups {
			if g != nil {
				_ = g.Close()
			}
		}
		return err
	}
	n.groups.Store(&groups)
	close(n.formed)
	n.logger.Info("found the cluster", "cluster", id.ClusterID, "shards", id.Shards)
	return nil
}

// NodeID returns this node's name.
func (n *Node) NodeID() string { return n.self.ID.String() }

// Formed is closed once the node is in a cluster and its groups are open.
func (n *Node) Formed() <-chan struct{} { return n.formed }

// fail reports an error after which the process must end.
func (n *Node) fail(err error) {
	n.failOnce.Do(func() {
		n.logger.Error("this node must stop", "error", err)
		if n.cfg.OnFatal != nil {
			go n.cfg.OnFatal(err)
		}
	})
}

// Close stops the node at once. Call Drain first to hand its leaderships over.
//
// Workaround "stuck shutdown": Raft's Shutdown waits for a stuck disk, and so does Close. The caller
// must be able to give up and end the process.
func (n *Node) Close() error {
	n.draining.Add(1)
	n.stop()
	open := n.groupList()
	errs := closeGroups(open)
	if err := n.port.Close(); err != nil && !errors.Is(err, net.ErrClosed) {
		errs = append(errs, err)
	}
	n.done.Wait()
	if open == nil { // run may have opened them meanwhile
		errs = append(errs, closeGroups(n.groupList())...)
	}
	errs = append(errs, n.disk.Close())
	return errors.Join(errs...)
}

// closeGroups closes groups at the same time, because each may wait for its disk and peers.
func closeGroups(groups []*group) []error {
	errs := make([]error, len(groups))
	var wg sync.WaitGroup
	for i, g := range groups {
		wg.Go(func() {
			if err := g.Close(); err != nil {
				errs[i] = fmt.Errorf("close %s: %w", g, err)
			}
		})
	}
	wg.Wait()
	return errs
}
