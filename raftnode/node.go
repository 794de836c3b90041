package raftnode

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rlstore/rlstore/fsm/catalogfsm"
	"github.com/rlstore/rlstore/internal/poll"
	"github.com/rlstore/rlstore/raftnode/bootstrap"
	"github.com/rlstore/rlstore/raftnode/clustertime"
	"github.com/rlstore/rlstore/raftnode/disk"
	"github.com/rlstore/rlstore/raftnode/member"
	"github.com/rlstore/rlstore/raftnode/mesh"
	"github.com/rlstore/rlstore/raftnode/peers"
)

// Member is the id and addresses of a node.
type Member = member.Member

// Node is the running node of this process: its Raft groups, raft port and background tasks.
type Node struct {
	*nodeState
	Shards  *Shards
	logger  *slog.Logger
	disk    disk.Disk
	port    *mesh.Port
	metrics *Metrics

	bootstrap *bootstrap.Bootstrap
	formed    chan struct{} // closed when the groups are open

	// unapproved is set once the members say that an operator has to approve this node; see awaitsApproval.
	unapproved atomic.Bool

	draining atomic.Int32 // how many calls of HandOver and Drain keep the node from leading
	space    diskSpace
	failOnce sync.Once
	stop     context.CancelFunc
	tasks    sync.WaitGroup // goroutines that Close waits for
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
	boot := bootstrap.Config{
		Name: cfg.Name, Self: Member{Raft: cfg.RaftAdvertise, HTTP: cfg.HTTPAdvertise}, DataDir: cfg.DataDir,
		Expect: cfg.BootstrapExpect, Join: cfg.Join, Shards: cfg.Shards, Memory: cfg.Memory,
	}
	id, err := bootstrap.Load(data, boot)
	if err != nil {
		return nil, err
	}
	if err := checkFormat(id.Get(), cfg.DataDir); err != nil {
		return nil, err
	}
	boot.Self.ID = id.Get().NodeID
	n := newNode(cfg, boot, data, id)

	ctx, stop := context.WithCancel(context.Background())
	n.stop = stop
	n.tasks.Go(func() { n.steady.Run(ctx) })
	if id.Get().ClusterID != "" { // now rather than in run, so that Open returns the error
		if err := n.openGroups(); err != nil {
			stop()
			n.port.Close()
			return nil, err
		}
	}
	n.port.Start()
	n.tasks.Go(func() { n.run(ctx) })
	return n, nil
}

// newNode wires up the parts of a node without starting them.
func newNode(cfg Config, boot bootstrap.Config, data disk.Disk, id *disk.IdentityFile) *Node {
	n := &Node{
		nodeState: &nodeState{
			cfg: cfg, self: boot.Self, identity: id, steady: clustertime.NewSteady(cfg.Clock), catalog: catalogfsm.New(),
		},
		logger: cfg.Logger.With("node", boot.Self.ID), disk: data, formed: make(chan struct{}),
	}
	n.opened.Store(&groups{})
	n.metrics = newMetrics(n)
	n.port = mesh.New(mesh.Config{
		Listener: cfg.Listener, Advertise: cfg.RaftAdvertise, Self: n.hello,
		Dial: cfg.Dial, OnDisconnect: func(ctx context.Context, id string) { n.onDisconnect(ctx, member.ID(id)) }, Logger: n.logger,
	})
	n.Shards = &Shards{n.nodeState, n.port}
	n.peers = peers.New(peers.Config{
		Self: n.self, Members: id.Get().Members, Port: n.port, Clock: n.steady, Status: n.status,
		Joined:    func() []Member { return n.groups().joinedMembers() },
		IsRemoved: n.isRemoved,
		Save: func(members []Member) error {
			return id.Update(func(id *disk.Identity) error { id.Members = members; return nil })
		},
		OnFatal: n.fail, Logger: n.logger,
	})
	n.bootstrap = bootstrap.New(boot, id, n.peers, n.logger)
	n.registerHandlers()
	return n
}

// run finds or starts a cluster if the node is not in one, then runs all background tasks until
// ctx ends.
func (n *Node) run(ctx context.Context) {
	if !n.groups().formed() {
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
	n.startTasks(ctx)
	_ = poll.Until(ctx, time.Second, func() bool { return n.joinGroups(ctx) })
}

// startTasks starts the background tasks of a node that is in a cluster. They run until ctx ends.
func (n *Node) startTasks(ctx context.Context) {
	groups := n.groups()
	// This node can't serve until it has compared its catalog with the leader's, so it polls faster until then.
	catalogIsStale := func() bool { return groups.catalog.age() > time.Second }
	n.tasks.Go(func() { n.peers.Run(ctx, catalogIsStale) })

	every := func(interval time.Duration, f func(context.Context)) {
		n.tasks.Go(func() { poll.Every(ctx, interval, f) })
	}
	every(time.Second, n.recordOwnRemoval)
	every(time.Second, n.takeDueSnapshots)
	every(time.Second, n.checkSpace)
	every(leaderlessAfter, n.warnIfLeaderless)
	every(time.Second, n.requireAuth)
	every(time.Second, func(context.Context) { n.saveFormat() }) // installing a snapshot can change it, too
	every(time.Second, groups.catalog.saveAuth)
	every(balanceEvery, func(ctx context.Context) {
		if n.mustNotLead() {
			groups.giveUpLeaderships(ctx)
		} else {
			groups.balance(ctx)
		}
	})
	every(balanceEvery, groups.promote)

	n.tasks.Go(func() { n.bootstrap.CheckJoin(ctx) })
	for _, g := range groups.all {
		if g.repair != nil {
			n.tasks.Go(func() { g.repair.run(ctx) })
		}
	}
}

// takeDueSnapshots handles one group at a time, to limit the load on memory and disk.
func (n *Node) takeDueSnapshots(ctx context.Context) {
	for _, g := range n.groups().all {
		if !n.space.full.Load() {
			g.SnapshotIfDue(ctx, n.cfg.SnapshotBytes, n.cfg.TrailingBytes)
		}
	}
}

// Name returns this node's name.
func (n *Node) Name() string { return n.self.ID.Name() }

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

// Close stops the node at once. Call HandOver first.
//
// Workaround "stuck shutdown": Raft's Shutdown waits for a stuck disk, and so does Close. The caller
// must be able to give up and end the process.
func (n *Node) Close() error {
	n.draining.Add(1)
	n.stop()
	open := n.groups()
	errs := []error{open.close()}
	if err := n.port.Close(); err != nil && !errors.Is(err, net.ErrClosed) {
		errs = append(errs, err)
	}
	n.tasks.Wait()
	if !open.formed() { // run may have opened them meanwhile
		errs = append(errs, n.groups().close())
	}
	errs = append(errs, n.disk.Close())
	return errors.Join(errs...)
}
