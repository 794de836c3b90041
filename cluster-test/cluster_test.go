package clustertest

import (
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/internal/testutil"
)

// shards is the default number of shards, without the catalog.
const shards = 3

type cluster struct {
	root  string
	nodes []*node // n1, n2, …
}

// three returns a cluster of n1, n2 and n3 that is not started. If adapt is not nil, it can change
// each node first.
func three(t testing.TB, adapt func(*node)) *cluster {
	t.Helper()
	root, err := os.MkdirTemp(scratch, strings.ReplaceAll(t.Name(), "/", "_")+"-")
	if err != nil {
		t.Fatal(err)
	}
	c := &cluster{root: root}
	var join []string
	for i := range 3 {
		n := newNode(t, root, fmt.Sprintf("n%d", i+1), "--bootstrap-expect=3")
		join = append(join, n.raft)
		c.nodes = append(c.nodes, n)
	}
	for _, n := range c.nodes {
		n.args = append(n.args, "--join="+strings.Join(join, ","))
		if adapt != nil {
			adapt(n)
		}
	}
	return c
}

// start starts a cluster of three nodes for this test only.
func start(t testing.TB, adapt func(*node)) *cluster {
	t.Helper()
	c := three(t, adapt)
	c.own(t)
	return c
}

// own starts the cluster, and stops it when the test ends.
func (c *cluster) own(t testing.TB) {
	t.Helper()
	t.Cleanup(c.end)
	c.reportFailure(t)
	c.startAll(t)
}

var (
	sharedMu      sync.Mutex
	sharedCluster *cluster
)

// shared returns a cluster that most tests use, with all nodes ready. Each test has its own
// policies. After a failed test, the next one gets a new cluster.
func shared(t testing.TB) *cluster {
	t.Helper()
	sharedMu.Lock()
	defer sharedMu.Unlock()
	if sharedCluster == nil {
		sharedCluster = three(t, nil)
	}
	c := sharedCluster
	t.Cleanup(func() {
		if t.Failed() {
			endShared()
		}
	})
	c.reportFailure(t)
	c.startAll(t)
	return c
}

func endShared() {
	sharedMu.Lock()
	defer sharedMu.Unlock()
	if sharedCluster != nil {
		sharedCluster.end()
		sharedCluster = nil
	}
}

// startAll starts the nodes that are not running, and waits until all are ready.
func (c *cluster) startAll(t testing.TB) {
	t.Helper()
	for _, n := range c.nodes {
		if !n.running() {
			n.start(t)
		}
	}
	for _, n := range c.nodes {
		n.waitReady(t)
	}
}

func (c *cluster) end() {
	for _, n := range c.nodes {
		n.end()
	}
}

// reportFailure prints what the nodes logged during this test if it fails.
func (c *cluster) reportFailure(t testing.TB) {
	from := make(map[*node]int64)
	for _, n := range c.nodes {
		from[n] = n.logSize()
	}
	t.Cleanup(func() {
		if t.Failed() {
			for _, n := range c.nodes {
				t.Logf("log of %s:\n%s", n.id, n.tail(from[n]))
			}
		}
	})
}

// node returns the node with this id, or nil.
func (c *cluster) node(id string) *node {
	i := slices.IndexFunc(c.nodes, func(n *node) bool { return n.id == id })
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
	var urls []string
	for _, n := range c.nodes {
		urls = append(urls, n.url())
	}
	cl, err := client.New(urls, client.WithTimeout(patience))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { cl.Close() })
	return cl
}

// status returns what n knows about its cluster.
func (n *node) status() (api.Cluster, error) {
	var s api.Cluster
	return s, n.call("GET", "/v1/cluster", nil, &s)
}

// shardOf returns the shard of a key.
func shardOf(key string) uint32 {
	table, err := api.EvenSlotMap(shards).Table()
	if err != nil {
		panic(err)
	}
	return table[api.Slot(key)]
}

// keyIn returns a key of this shard that starts with prefix.
func keyIn(shard uint32, prefix string) string {
	for i := 0; ; i++ {
		if key := fmt.Sprintf("%s-%d", prefix, i); shardOf(key) == shard {
			return key
		}
	}
}

// leader waits until all nodes of among agree that one of them leads the shard, and returns it.
// The default is all nodes.
func (c *cluster) leader(t testing.TB, shard uint32, among ...*node) *node {
	t.Helper()
	if among == nil {
		among = c.nodes
	}
	var found *node
	eventually(t, fmt.Sprintf("the nodes agree on the leader of shard %d", shard), func() error {
		var id string
		for _, n := range among {
			s, err := n.status()
			if err != nil {
				return err
			}
			if int(shard) >= len(s.Shards) || s.Shards[shard].Leader == nil {
				return fmt.Errorf("node %s knows no leader", n.id)
			}
			switch l := *s.Shards[shard].Leader; {
			case id == "":
				id = l
			case id != l:
				return fmt.Errorf("%s or %s", id, l)
			}
		}
		found = c.node(id)
		if !slices.Contains(among, found) {
			return fmt.Errorf("%s, which is down", id)
		}
		return nil
	})
	return found
}

// leaderOf returns the leader of a key's shard.
func (c *cluster) leaderOf(t testing.TB, key string) *node {
	t.Helper()
	return c.leader(t, shardOf(key))
}

// spread waits until each node leads its share of the shards.
func (c *cluster) spread(t testing.TB) {
	t.Helper()
	eventually(t, "leaders are spread evenly", func() error {
		for _, n := range c.nodes {
			s, err := n.status()
			if err != nil {
				return err
			}
			load := map[string]int{}
			for _, shard := range s.Shards[1:] {
				if shard.Leader == nil {
					return fmt.Errorf("shard %d has no leader", shard.ID)
				}
				load[*shard.Leader]++
			}
			for _, o := range c.nodes {
				if load[o.id] < (len(s.Shards)-1)/len(c.nodes) {
					return fmt.Errorf("as %s sees it: %v", n.id, load)
				}
			}
		}
		return nil
	})
}

// seeded returns a random source and logs its seed. TEST_SEED sets the seed.
func seeded(t testing.TB) *rand.Rand {
	t.Helper()
	seed := testutil.Seed(t)
	return rand.New(rand.NewPCG(seed, 0))
}
