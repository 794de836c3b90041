package clustertest

import (
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/cluster-test/process"
	"github.com/rlstore/rlstore/internal/test/evidence"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

// shards is the default number of shards, without the catalog.
const shards = 3

// waitTimeout is how long tests wait for anything. It is long, so that no test fails because the
// machine is slow.
const waitTimeout = 2 * time.Minute

type cluster struct {
	root  string
	nodes []*node // n1, n2, …
	users int     // tests that have it from sharedCluster; guarded by sharedMu
}

// newCluster returns a cluster of n1, n2 and n3 that is not started. If configure is not nil, it can change
// each node first.
func newCluster(t testing.TB, configure func(*node)) *cluster {
	t.Helper()
	root := newDir(t)
	c := &cluster{root: root}
	for _, member := range process.NewCluster(rlstoreBinary(), root, 3, "--shards=3") {
		n := &node{*member}
		c.nodes = append(c.nodes, n)
		if configure != nil {
			configure(n)
		}
	}
	return c
}

// newDir is like t.TempDir, but the directory is in scratchDir and outlives the test.
func newDir(t testing.TB) string {
	t.Helper()
	dir, err := os.MkdirTemp(scratchDir, strings.ReplaceAll(t.Name(), "/", "_")+"-")
	testutil.Must(t, err)
	return dir
}

// startCluster starts a cluster of three nodes for this test only.
func startCluster(t testing.TB, configure func(*node)) *cluster {
	t.Helper()
	c := newCluster(t, configure)
	c.startForTest(t)
	return c
}

// startForTest starts the cluster, and stops it when the test ends.
func (c *cluster) startForTest(t testing.TB) {
	t.Helper()
	t.Cleanup(c.killAll)
	c.dumpLogsOnFailure(t)
	c.startAll(t)
}

var (
	sharedMu      sync.Mutex
	currentShared *cluster
)

// sharedCluster returns the cluster that most tests use, with all nodes ready. Each test must use its own policies,
// and a test that disturbs the nodes must not be parallel. A backup disturbs them: they flush all keys that they
// serve from memory. After a failure, the next test gets a new cluster.
func sharedCluster(t testing.TB) *cluster {
	t.Helper()
	sharedMu.Lock()
	defer sharedMu.Unlock()
	if currentShared == nil {
		currentShared = newCluster(t, nil)
	}
	c := currentShared
	c.users++
	t.Cleanup(func() {
		sharedMu.Lock()
		defer sharedMu.Unlock()
		if t.Failed() && c == currentShared {
			currentShared = nil
		}
		if c.users--; c.users == 0 && c != currentShared {
			c.killAll()
		}
	})
	c.dumpLogsOnFailure(t)
	c.startAll(t)
	return c
}

func killShared() {
	sharedMu.Lock()
	defer sharedMu.Unlock()
	if currentShared != nil {
		currentShared.killAll()
		currentShared = nil
	}
}

// startAll starts the nodes that are not running, and waits until all are ready.
func (c *cluster) startAll(t testing.TB) {
	t.Helper()
	for _, n := range c.nodes {
		if !n.Proc.Running() {
			n.start(t)
		}
	}
	for _, n := range c.nodes {
		n.waitReady(t)
	}
}

// killAll kills all nodes at the same time.
func (c *cluster) killAll() { processesOf(c.nodes).Kill() }

func processesOf(nodes []*node) (all process.Cluster) {
	for _, n := range nodes {
		all = append(all, &n.Node)
	}
	return all
}

// dumpLogsOnFailure saves what the nodes logged during this test if it fails, and prints the end.
func (c *cluster) dumpLogsOnFailure(t testing.TB) {
	from := make(map[*node]int)
	for _, n := range c.nodes {
		from[n] = n.Log.Size()
	}
	t.Cleanup(func() {
		if t.Failed() {
			for _, n := range c.nodes {
				t.Logf("log of %s:\n%s", n.ID, n.Log.Tail(from[n], tailLines))
				evidence.Save(t, n.ID+".log", []byte(n.Log.Since(from[n])))
			}
		}
	})
}

// node returns the node with this id, or nil.
func (c *cluster) node(id string) *node {
	i := slices.IndexFunc(c.nodes, func(n *node) bool { return n.ID == id })
	if i < 0 {
		return nil
	}
	return c.nodes[i]
}

// others returns all nodes except n.
func (c *cluster) others(n *node) []*node {
	return slices.DeleteFunc(slices.Clone(c.nodes), func(o *node) bool { return o == n })
}

func (c *cluster) client(t testing.TB) *client.Client {
	t.Helper()
	return process.NewClient(t, c.urls(), client.WithTimeout(waitTimeout))
}

func (c *cluster) urls() []string { return processesOf(c.nodes).URLs() }

// endpoints returns the value of --endpoints for all nodes.
func (c *cluster) endpoints() string { return strings.Join(c.urls(), ",") }

// shardOf returns the shard of a key.
func shardOf(key string) uint32 {
	table, err := api.EvenSlotMap(shards).Table()
	if err != nil {
		panic(err)
	}
	return table[api.Slot(key)]
}

// keyIn returns a key in this shard that starts with prefix.
func keyIn(shard uint32, prefix string) string {
	for i := 0; ; i++ {
		if key := fmt.Sprintf("%s-%d", prefix, i); shardOf(key) == shard {
			return key
		}
	}
}

// keyPerShard returns one key in each shard.
func keyPerShard(prefix string) (keys []string) {
	for shard := range uint32(shards) {
		keys = append(keys, keyIn(shard+1, prefix))
	}
	return keys
}

// leader waits until the given nodes (by default, all) agree that one of them leads the shard, and returns
// that node.
func (c *cluster) leader(t testing.TB, shard uint32, among ...*node) *node {
	t.Helper()
	if among == nil {
		among = c.nodes
	}
	leader, err := processesOf(among).Leader(t.Context(), shard)
	testutil.Must(t, err)
	return c.node(leader.ID)
}

// leaderOf returns the leader of a key's shard.
func (c *cluster) leaderOf(t testing.TB, key string) *node {
	t.Helper()
	return c.leader(t, shardOf(key))
}

// waitBalanced waits until the catalog and each shard have their preferred leader, so that the leaders stay put. Counting
// them is not enough: they can be spread evenly between two transfers. The cluster must have no replication factor.
func (c *cluster) waitBalanced(t testing.TB) {
	t.Helper()
	testutil.EventuallyOK(t, "leaders are spread evenly", func() error {
		for _, n := range c.nodes {
			s, err := n.status()
			if err != nil {
				return err
			}
			for _, shard := range s.Shards {
				if shard.Leader == nil {
					return fmt.Errorf("shard %d has no leader", shard.ID)
				}
				if want := c.nodes[int(shard.ID)%len(c.nodes)]; *shard.Leader != want.ID {
					return fmt.Errorf("%s says that %s leads shard %d, want %s", n.ID, *shard.Leader, shard.ID, want.ID)
				}
			}
		}
		return nil
	})
}

// newRand returns a random source and logs its seed. TEST_SEED sets the seed.
func newRand(t testing.TB) *rand.Rand {
	t.Helper()
	return rand.New(rand.NewPCG(testutil.Seed(t), 0))
}

// allVote returns an error unless all nodes say that every node is a voter of every shard, and is not being
// repaired.
func (c *cluster) allVote() error {
	for _, n := range c.nodes {
		s, err := n.status()
		if err != nil {
			return err
		}
		if len(s.Nodes) != len(c.nodes) || len(s.Shards) != shards+1 {
			return fmt.Errorf("%s knows %d nodes and %d shards", n.ID, len(s.Nodes), len(s.Shards))
		}
		for _, shard := range s.Shards {
			voters := 0
			for _, m := range shard.Members {
				if m.Voter && !m.Repairing {
					voters++
				}
			}
			if voters != len(c.nodes) {
				return fmt.Errorf("%s sees %d voters of shard %d", n.ID, voters, shard.ID)
			}
		}
	}
	return nil
}

// moveLeader keeps requesting a transfer until all nodes agree that the node `to` leads the shard.
func (c *cluster) moveLeader(t *testing.T, shard uint32, through, to *node) {
	t.Helper()
	path := fmt.Sprintf("/v1/cluster/shards/%d/transfer", shard)
	testutil.EventuallyOK(t, fmt.Sprintf("%s moves shard %d to %s", through.ID, shard, to.ID), func() error {
		var done api.TransferResponse
		err := through.callWithRetry("POST", path, api.TransferRequest{To: to.ID}, &done)
		if err != nil && api.AsProblem(err).Code == api.Conflict {
			return err // on a slow machine, a transfer can time out, and then the shard backs off
		}
		testutil.Must(t, err)
		testutil.Equal(t, "the response", done, api.TransferResponse{Shard: shard, Leader: to.ID})
		if leader := c.leader(t, shard); leader != to {
			return fmt.Errorf("%s leads it", leader.ID)
		}
		return nil
	})
}
