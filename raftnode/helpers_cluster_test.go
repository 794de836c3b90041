package raftnode

import (
	"context"
	"flag"
	"fmt"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/rlstore/rlstore/cluster-test/process"
	"github.com/rlstore/rlstore/fsm/catalogfsm"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/internal/wire"
	"github.com/rlstore/rlstore/raftnode/group"
	"github.com/rlstore/rlstore/raftnode/member"
)

func TestMain(m *testing.M) {
	// The tests mostly wait for timers, so the default of one test per CPU is too low. But with many more,
	// a busy machine can't keep up with their heartbeats. The command line can still override this.
	if err := flag.Set("test.parallel", "5"); err != nil {
		panic(err)
	}
	// These threads stand for some twenty processes. With only two, a busy machine stops all nodes at once.
	runtime.GOMAXPROCS(max(8, runtime.GOMAXPROCS(0)))
	// Raft may never answer a call that arrives while it is shutting down; see replica.Await.
	goleak.VerifyTestMain(m, goleak.IgnoreAnyFunction("github.com/rlstore/rlstore/raftnode/replica.Await.func1"))
}

// testCluster runs nodes in this process, with real disks and connections. Its tests cover what needs a look
// inside a node, or a fault at an exact moment. Tests with real processes are in cluster-test.
type testCluster struct {
	t       *testing.T
	dir     string
	logger  *slog.Logger
	addrs   []string // raft addresses, by node
	nodes   []*Node  // nil if stopped
	options []option // for all nodes
	takes   int      // counts takes, for unique request ids
}

// option changes the configuration of a node.
type option func(*Config)

func joining(addrs ...string) option { return func(c *Config) { c.Join = addrs } }
func founding(nodes int) option      { return func(c *Config) { c.BootstrapExpect = nodes } }
func inDir(dir string) option        { return func(c *Config) { c.DataDir = dir } }
func fatalTo(ch chan<- error) option {
	return func(c *Config) { c.OnFatal = func(err error) { ch <- err } }
}
func needsApproval(c *Config) { c.AutoApprove = false }

// slowTimeout is an election timeout that gives a test time to inspect the nodes before an election.
const slowTimeout = 3 * time.Second

func slowElections(c *Config) { c.ElectionTimeout = slowTimeout }

// newCluster returns an empty cluster with room for five nodes. The nodes are closed when the test ends, and their logs
// are printed if it fails.
func newCluster(t *testing.T, options ...option) *testCluster {
	c := &testCluster{t: t, dir: t.TempDir(), options: options}
	for range 5 {
		c.addrs = append(c.addrs, process.FreeAddr())
	}
	logFile, err := os.Create(filepath.Join(t.TempDir(), "log"))
	testutil.Must(t, err)
	c.logger = slog.New(slog.NewTextHandler(logFile, nil))
	t.Cleanup(func() {
		logFile.Close()
		if t.Failed() {
			t.Logf("the nodes' logs:\n%s", testutil.ReadFile(t, logFile.Name()))
		}
	})
	t.Cleanup(c.closeAll)
	return c
}

// startCluster starts n nodes with two shards, and waits until they are ready.
func startCluster(t *testing.T, n int, options ...option) *testCluster {
	t.Helper()
	c := newCluster(t, options...)
	for i := range n {
		c.open(i, founding(n), joining(c.addrs[:n]...))
	}
	c.awaitReady()
	return c
}

func (c *testCluster) dataDir(i int) string { return filepath.Join(c.dir, fmt.Sprint(i)) }

// tryOpen starts node i, whose name is n1 for 0. i may be the index after the last node.
func (c *testCluster) tryOpen(i int, options ...option) (err error) {
	cfg := Config{
		Name: fmt.Sprintf("n%d", i+1), DataDir: c.dataDir(i),
		RaftAdvertise: c.addrs[i], HTTPAdvertise: "http://127.0.0.1:1",
		AutoApprove: true, Shards: 2, ElectionTimeout: time.Second, Logger: c.logger,
		OnFatal: func(err error) { c.t.Errorf("node %d: fatal: %v", i+1, err) },
	}
	for _, change := range slices.Concat(c.options, options) {
		change(&cfg)
	}
	if cfg.Listener == nil {
		cfg.Listener, err = net.Listen("tcp", c.addrs[i])
		testutil.Must(c.t, err)
	}
	if i == len(c.nodes) {
		c.nodes = append(c.nodes, nil)
	}
	if c.nodes[i], err = Open(cfg); err == nil {
		c.nodes[i].Start(Handlers{})
	}
	return err
}

func (c *testCluster) open(i int, options ...option) *Node {
	c.t.Helper()
	testutil.Must(c.t, c.tryOpen(i, options...))
	return c.nodes[i]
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

// awaitReady waits until every running node passes its checks.
func (c *testCluster) awaitReady() {
	c.t.Helper()
	testutil.EventuallyOK(c.t, "every node is ready", func() error {
		for _, n := range c.nodes {
			if n != nil && len(failedChecks(n)) > 0 {
				return fmt.Errorf("%s fails %q", n.Name(), failedChecks(n))
			}
		}
		return nil
	})
}

// awaitCheck waits until a readiness check of node i fails, and says this.
func (c *testCluster) awaitCheck(i int, name, says string) {
	c.t.Helper()
	testutil.EventuallyOK(c.t, "the check "+name+" says "+says, func() error {
		if failed := failedChecks(c.nodes[i]); !strings.Contains(failed[name], says) {
			return fmt.Errorf("it fails %q", failed)
		}
		return nil
	})
}

// failedChecks returns the details of the readiness checks that n fails, by name.
func failedChecks(n *Node) map[string]string {
	failed := map[string]string{}
	for _, check := range n.ReadinessChecks() {
		if !check.OK {
			failed[check.Name] = check.Detail
		}
	}
	return failed
}

// awaitGroups waits until node i has opened its groups, and ok holds for each of them.
func (c *testCluster) awaitGroups(i int, what string, ok func(*group.Group) bool) {
	c.t.Helper()
	testutil.EventuallyOK(c.t, what, func() error {
		if _, err := c.nodes[i].groups.Catalog(); err != nil {
			return err
		}
		for _, g := range c.nodes[i].groups.All() {
			if !ok(g) {
				return fmt.Errorf("%s has the voters %s and the status %+v", g, g.Replica.Voters(), g.ReplicaStatus())
			}
		}
		return nil
	})
}

// awaitVoters waits until node i sees exactly these voters, such as "n1, n2", in every group.
func (c *testCluster) awaitVoters(i int, want string) {
	c.t.Helper()
	c.awaitGroups(i, "the voters are "+want, func(g *group.Group) bool {
		return member.Names(g.Replica.Voters()) == want
	})
}

// leader returns the running node that leads and serves a shard.
func (c *testCluster) leader(shard uint32) (at int, n *Node) {
	c.t.Helper()
	testutil.Eventually(c.t, fmt.Sprintf("shard %d has a leader", shard), func() bool {
		at = slices.IndexFunc(c.nodes, func(n *Node) bool {
			return n != nil && n.groups.Shard(shard) != nil && n.groups.Shard(shard).Serving()
		})
		return at >= 0
	})
	return at, c.nodes[at]
}

// awaitPreferredLeader waits until all nodes follow the preferred leader of a shard, so that the leadership
// stays put. While all nodes are up, the preferred one has the shard's id as its index.
func (c *testCluster) awaitPreferredLeader(shard uint32) *Node {
	c.t.Helper()
	leader := c.nodes[shard]
	disagrees := func(n *Node) bool {
		follows := n.groups.Shard(shard).Replica.Leader() == leader.self.ID
		return n != leader && (!follows || !leader.groups.Shard(shard).Fitness(n.self.ID).IsBest())
	}
	testutil.Eventually(c.t, "the preferred node leads", func() bool {
		return leader.groups.Shard(shard).Serving() && !slices.ContainsFunc(c.nodes, disagrees)
	})
	return leader
}

// mustTake takes a token at the shard's leader. It tries again if the leader changes.
func (c *testCluster) mustTake(shard uint32) {
	c.t.Helper()
	c.takes++
	mustSucceed(c.t, func() error {
		_, n := c.leader(shard)
		return <-submit(n, wire.Op{Kind: wire.Take, Cost: 1, Key: keyOf(n, shard), RequestID: fmt.Sprint(c.takes)})
	})
}

// mustChange changes the catalog through the first node.
func (c *testCluster) mustChange(cmd catalogfsm.Command) {
	c.t.Helper()
	mustSucceed(c.t, func() error { _, err := c.nodes[0].ChangeCatalog(c.t.Context(), cmd); return err })
}

// mustTransfer makes a node the leader of a shard.
func (c *testCluster) mustTransfer(shard uint32, to string) {
	c.t.Helper()
	mustSucceed(c.t, func() error { _, err := c.nodes[0].Transfer(c.t.Context(), shard, to); return err })
}

// mustRemove removes a node through node i.
func (c *testCluster) mustRemove(i int, name string) {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(c.t.Context(), time.Minute) // it waits for moves
	defer cancel()
	mustSucceed(c.t, func() error { return c.nodes[i].RemoveMember(ctx, name) })
}
