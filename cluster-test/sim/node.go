package sim

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"log/slog"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/cluster-test/check"
	"github.com/rlstore/rlstore/raftnode"
	"github.com/rlstore/rlstore/raftnode/disk"
	"github.com/rlstore/rlstore/server"
	"github.com/rlstore/rlstore/server/config"
)

// node is a machine. Its disk and clocks survive its processes.
type node struct {
	id     string
	zone   string
	w      *world
	disk   *drive
	clock  *clock
	wall   *clock   // the time of day, from 1970
	join   []string // addresses of --join
	expect int      // --bootstrap-expect

	fsyncInterval time.Duration // of the next process

	// applied has the highest index of each group that any of its processes has applied.
	applied [api.MaxShards + 1]atomic.Uint64

	proc    *process // nil before the first start
	held    bool     // a fault keeps it down
	gone    bool     // it was removed, or is being removed
	removed bool     // the removal is complete
}

func (n *node) http() string { return n.id + ":8101" }
func (n *node) raft() string { return n.id + ":9101" }

// process is one run of a server.
type process struct {
	srv   *server.Server
	mount *mount
	alive atomic.Bool
	stop  context.CancelFunc
	ended chan struct{} // closed when Run returns
	err   error         // of Run; read it after ended is closed

	started   atomic.Bool // srv is set
	lostPower atomic.Bool // in a trap; the disk shows it at the next start

	mu      sync.Mutex      // guards applied and deleted
	deleted map[uint32]bool // groups, since their last entry
	applied check.Replica

	fsyncInterval time.Duration
	stopped       time.Time // read it after ended is closed
}

// running reports whether the node has a process.
func (n *node) running() bool {
	if n.proc == nil {
		return false
	}
	select {
	case <-n.proc.ended:
		return false
	default:
		return true
	}
}

// start starts a new process.
func (n *node) start() error {
	if n.proc != nil && n.proc.lostPower.Swap(false) {
		n.w.power.cut(n)
	}
	p := &process{ended: make(chan struct{}), applied: check.Replica{Node: n.id}, deleted: map[uint32]bool{}}
	p.mount = n.disk.mount(n, p)
	n.w.replicas = append(n.w.replicas, &p.applied)
	p.fsyncInterval = n.fsyncInterval
	n.w.power.restarted(n)
	n.w.load.Journal.Started(n.http())
	p.alive.Store(true)
	api, err := n.w.net.listen(n.http())
	if err != nil {
		return err
	}
	nodes, err := n.w.net.listen(n.raft())
	if err != nil {
		api.Close()
		return err
	}
	p.srv, err = server.New(config.Config{
		NodeID: n.id, DataDir: cmp.Or(n.w.tempDir, "/"+n.id), HTTPAddr: n.http(), RaftAddr: n.raft(), DenialsSize: "off",
		BootstrapExpect: n.expect, Join: n.join, Shards: n.w.shards, FsyncInterval: p.fsyncInterval,
		Zone:     n.zone,
		Insecure: true, // the network is simulated
		Logger:   slog.New(slog.NewTextHandler(n.w.log, nil)).With("on", n.id),
	}, server.WithListeners(api, nodes), server.WithNode(func(c *raftnode.Config) {
		c.Memory = 4 << 30
		c.Clock, c.WallClock = n.clock.Now, n.wall.Now
		c.AutoApprove = true
		c.Names = nil // only the simulated network knows them
		c.Dial = n.w.pipelines.tap(n.w.net.dialer(n.id, p.alive.Load))
		c.OpenDisk = func() (disk.Disk, error) { return p.mount, nil }
		c.SnapshotBytes, c.TrailingBytes = n.w.snapshotBytes, n.w.snapshotBytes/4
		c.CallerMemory = callerMemory
		c.OnApply = func(group uint32, l *raft.Log) { p.record(n, group, l) }
		if n.w.configure != nil {
			n.w.configure(c)
		}
	}))
	if err != nil {
		p.alive.Store(false)
		p.mount.crash()
		return err
	}
	ctx, stop := context.WithCancel(context.Background())
	p.stop = stop
	n.proc = p
	p.started.Store(true)
	n.w.elector.add(p)
	go func() {
		defer close(p.ended)
		p.err = p.srv.Run(ctx)
		if errors.Is(p.err, disk.ErrDamaged) { // no fault damages a running node
			n.w.t.Errorf("%s has ended: %v", n.id, p.err)
		}
		// Leftover goroutines can't reach the disk or network.
		p.alive.Store(false)
		p.stopped = time.Now()
		n.w.countOverlaps(p)
		p.mount.crash()
		n.w.net.crash(n.id, false)
		stop()
	}()
	return nil
}

// record records an applied entry. What a killed process applies doesn't count, because nobody can
// see it.
func (p *process) record(n *node, group uint32, l *raft.Log) {
	if !p.alive.Load() {
		return
	}
	p.mu.Lock()
	entry := check.Entry{Group: group, Index: l.Index, Term: l.Term, Data: bytes.Clone(l.Data), Afresh: p.deleted[group]}
	delete(p.deleted, group)
	p.applied.Entries = append(p.applied.Entries, entry)
	p.mu.Unlock()
	if n.w.power.applied(entry) {
		n.w.checkCopies(idOf(entry))
	}
	if l.Index > n.applied[group].Load() { // a replay after a restart is no step
		n.applied[group].Store(l.Index)
		_, s := stepsOfCommand(group, l)
		p.reach(s)
	}
}

// forget notes that the process has no replica of a group any more.
func (p *process) forget(group uint32) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.deleted[group] = true
}

// cutOff makes sure that nothing that the process does has an effect.
func (p *process) cutOff(silent bool) {
	p.alive.Store(false)
	p.mount.crash()
	p.mount.node.w.net.crash(p.mount.node.id, silent)
}

var errKilled = errors.New("killed")

// kill ends the process at once. If silent, other nodes don't see their connections close.
func (n *node) kill(silent bool) {
	p := n.proc
	if !n.running() {
		return
	}
	p.cutOff(silent)
	p.srv.Abort(errKilled)
	<-p.ended
}

// terminate does what SIGTERM does.
func (n *node) terminate() error {
	if !n.running() {
		return nil
	}
	p := n.proc
	p.stop()
	<-p.ended
	return p.err
}

// transport returns the HTTP transport of a simulated host.
func (w *world) transport(host string) *http.Transport {
	dial := w.net.dialer(host, func() bool { return true })
	return &http.Transport{
		DialContext:         func(ctx context.Context, _, addr string) (net.Conn, error) { return dial(ctx, addr) },
		MaxIdleConnsPerHost: 64,
		DisableCompression:  true,
	}
}
