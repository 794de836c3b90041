package raftnode

import (
	"cmp"
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"log/slog"
	"net"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/testutil"
	"github.com/rlstore/rlstore/internal/wire"
	"github.com/rlstore/rlstore/raftnode/clustertime"
	"github.com/rlstore/rlstore/raftnode/disk"
	"github.com/rlstore/rlstore/raftnode/member"
	"github.com/rlstore/rlstore/raftnode/mesh"
)

func TestMain(m *testing.M) {
	// The tests mostly wait for timers, so the default of one test per processor is too low. The
	// command line can still override this.
	if err := flag.Set("test.parallel", "6"); err != nil {
		panic(err)
	}
	// Raft may never answer a call that it gets while it shuts down; see replica.Await.
	goleak.VerifyTestMain(m, goleak.IgnoreAnyFunction("github.com/rlstore/rlstore/raftnode/replica.errorChan.func1"))
}

// testCluster runs nodes in this process, with real disks and connections.
type testCluster struct {
	t     *testing.T
	dir   string
	addrs []string    // raft addresses, by node
	nodes []*Node     // nil if stopped
	ids   []member.ID // of the founding nodes, by node
	takes int         // counts takes, for unique request ids
	// electionTimeout is the nodes' election timeout; 0 is 500 ms.
	electionTimeout time.Duration
	log             io.Writer // of all nodes; nil discards it
	needApproval    bool      // new nodes need approval
	shards          int       // 0 is 2
	// wall returns the wall clock of node i; nil is the machine's clock.
	wall func(i int) clustertime.Clock
	// dial connects to other nodes; nil is TCP.
	dial func(ctx context.Context, addr string) (net.Conn, error)
	// openDisk opens the disk of node i; nil is disk.Open.
	openDisk func(i int) (disk.Disk, error)
}

// newCluster returns a cluster without nodes. Its nodes are closed when the test ends.
func newCluster(t *testing.T) *testCluster {
	c := &testCluster{t: t, dir: t.TempDir()}
	t.Cleanup(c.closeAll)
	return c
}

func (c *testCluster) config(i int) Config {
	cfg := Config{
		Name: fmt.Sprintf("n%d", i+1), DataDir: filepath.Join(c.dir, fmt.Sprint(i)),
		RaftAdvertise: c.addrs[i], HTTPAdvertise: fmt.Sprintf("http://127.0.0.1:%d", 10+i),
		AutoApprove: !c.needApproval, Shards: cmp.Or(c.shards, 2), Version: "test",
		ElectionTimeout: cmp.Or(c.electionTimeout, 500*time.Millisecond),
		OnFatal:         func(err error) { c.t.Errorf("node %d: fatal: %v", i+1, err) },
		OnForward: func(context.Context, uint32, []byte) ([]byte, error) {
			return nil, api.NewProblem(api.NotLeader, "not in this test")
		},
		OnQuery: func(context.Context, json.RawMessage) (any, error) { return i, nil },
		Dial:    c.dial,
		Logger:  slog.New(slog.NewTextHandler(cmp.Or(c.log, io.Discard), nil)),
	}
	if c.wall != nil {
		cfg.WallClock = c.wall(i)
	}
	if c.openDisk != nil {
		cfg.OpenDisk = func() (disk.Disk, error) { return c.openDisk(i) }
	}
	return cfg
}

// listen listens on node i's address. The first call chooses the address.
func (c *testCluster) listen(i int) net.Listener {
	c.t.Helper()
	if i == len(c.addrs) {
		c.addrs = append(c.addrs, reserveAddr(c.t))
	}
	l, err := net.Listen("tcp", c.addrs[i])
	if err != nil {
		c.t.Fatal(err)
	}
	return l
}

func (c *testCluster) open(cfg Config, l net.Listener) *Node {
	c.t.Helper()
	cfg.Listener = l
	n, err := Open(cfg)
	if err != nil {
		c.t.Fatal(err)
	}
	return n
}

// startCluster starts n nodes that bootstrap together.
func startCluster(t *testing.T, n int) *testCluster {
	t.Helper()
	return startJoined(t, n, joinAll)
}

// joinAll gives each node the addresses of all nodes.
func joinAll(_ int, addrs []string) []string { return addrs }

// startJoined is startCluster with a choice of each node's --join.
func startJoined(t *testing.T, n int, join func(i int, addrs []string) []string) *testCluster {
	t.Helper()
	c := newCluster(t)
	c.start(n, join)
	return c
}

func (c *testCluster) start(n int, join func(i int, addrs []string) []string) {
	c.t.Helper()
	c.nodes = make([]*Node, n)
	listeners := make([]net.Listener, n)
	for i := range n {
		listeners[i] = c.listen(i)
	}
	for i := range n {
		cfg := c.config(i)
		cfg.BootstrapExpect, cfg.Join = n, join(i, c.addrs)
		c.nodes[i] = c.open(cfg, listeners[i])
		c.ids = append(c.ids, c.nodes[i].self.ID)
	}
	c.awaitReady()
}

func (c *testCluster) close(i int) {
	if c.nodes[i] == nil {
		return
	}
	if err := c.nodes[i].Close(); err != nil {
		c.t.Errorf("close node %d: %v", i+1, err)
	}
	c.nodes[i] = nil
}

func (c *testCluster) closeAll() {
	for i := range c.nodes {
		c.close(i)
	}
}

// reopen starts node i again after close.
func (c *testCluster) reopen(i int) {
	c.t.Helper()
	c.nodes[i] = c.open(c.config(i), c.listen(i))
}

// addNode starts a new node that joins through node via.
func (c *testCluster) addNode(via int) {
	c.t.Helper()
	i := len(c.nodes)
	l := c.listen(i)
	cfg := c.config(i)
	cfg.Join = []string{c.addrs[via]}
	c.nodes = append(c.nodes, c.open(cfg, l))
}

// awaitReady waits until every running node passes its checks.
func (c *testCluster) awaitReady() {
	c.t.Helper()
	testutil.Eventually(c.t, "every node is ready", func() bool {
		return !slices.ContainsFunc(c.nodes, func(n *Node) bool { return n != nil && !isReady(n) })
	})
}

// awaitVoters waits until node i sees exactly these voters, such as "n1, n2", in every group.
func (c *testCluster) awaitVoters(i int, want string) {
	c.t.Helper()
	testutil.Eventually(c.t, "the voters of every group are "+want, func() bool {
		return inAllGroups(c.nodes[i], func(g *group) bool { return member.Names(g.Voters()) == want })
	})
}

// leader returns the running node that leads and serves a shard.
func (c *testCluster) leader(shard uint32) (int, *Node) {
	c.t.Helper()
	var at int
	testutil.Eventually(c.t, fmt.Sprintf("shard %d has a leader", shard), func() bool {
		for i, n := range c.nodes {
			if n != nil {
				if _, local, _ := n.Shards.Leader(shard); local {
					at = i
					return true
				}
			}
		}
		return false
	})
	return at, c.nodes[at]
}

// mustTake sends a take to the shard's leader. It tries again if the leader changes.
func (c *testCluster) mustTake(shard uint32) (res wire.Result) {
	c.t.Helper()
	c.takes++
	id := fmt.Sprintf("take-%d", c.takes)
	testutil.Eventually(c.t, "a take is decided", func() bool {
		_, n := c.leader(shard)
		var err error
		res, err = take(c.t, n, shard, id)
		if err != nil && !api.AsProblem(err).Retryable {
			c.t.Fatal(err)
		}
		return err == nil
	})
	return res
}

// mustSnapshot makes node i write a snapshot of a group and truncate its log. It tries again,
// because the library refuses during a transfer, or if the last committed entry is not a
// command.
func (c *testCluster) mustSnapshot(i int, group uint32) {
	c.t.Helper()
	testutil.Eventually(c.t, "a snapshot is written", func() bool {
		return c.nodes[i].groups().all[group].Snapshot(c.t.Context(), 0) == nil
	})
}

// awaitPreferredLeader waits until all nodes follow the leader that balance prefers for a shard, so that the
// leadership stays put. It returns the index of that node.
func (c *testCluster) awaitPreferredLeader(shard uint32) (at int) {
	c.t.Helper()
	testutil.Eventually(c.t, "the preferred node leads", func() bool {
		var leader *Node
		at, leader = c.leader(shard)
		for _, n := range c.nodes {
			inTouch := n == leader || leader.peers.CanLead(n.self.ID)
			if !inTouch || n.groups().all[shard].Leader() != leader.self.ID {
				return false
			}
		}
		return leader.groups().all[shard].preferred() == leader.self.ID
	})
	return at
}

// interceptTransfers runs hook whenever a leader asks another node to take over. If hook returns an
// error, the request fails. Call it before start.
func (c *testCluster) interceptTransfers(hook func() error) {
	c.dial = func(ctx context.Context, addr string) (net.Conn, error) {
		conn, err := mesh.DialTCP(ctx, addr)
		return transferHookConn{conn, hook}, err
	}
}

type transferHookConn struct {
	net.Conn
	hook func() error
}

func (c transferHookConn) Write(b []byte) (int, error) {
	const rpcTimeoutNow = 3 // the first byte of the Raft library's request
	if b[0] == rpcTimeoutNow {
		if err := c.hook(); err != nil {
			return 0, err
		}
	}
	return c.Conn.Write(b)
}

// slowTimeout is an election timeout that gives a test time to inspect the nodes before an election.
const slowTimeout = 3 * time.Second

// startWithSlowElections starts a cluster with that timeout, and returns the index of shard 1's leader.
func startWithSlowElections(t *testing.T) (c *testCluster, at int) {
	t.Helper()
	c = newCluster(t)
	c.electionTimeout = slowTimeout
	c.log = countLines("the leader's process has ended")
	c.start(3, joinAll)
	return c, c.awaitPreferredLeader(1)
}
