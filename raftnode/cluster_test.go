package raftnode

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"net"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/testutil"
	"github.com/rlstore/rlstore/policy"
	"github.com/rlstore/rlstore/raftnode/clustertime"
	"github.com/rlstore/rlstore/raftnode/disk"
)

func TestMain(m *testing.M) {
	// Raft may never answer a call that it gets while it shuts down; see replica.Await.
	goleak.VerifyTestMain(m, goleak.IgnoreAnyFunction("github.com/rlstore/rlstore/raftnode/replica.errorChan.func1"))
}

// testCluster runs nodes in this process, with real disks and connections.
type testCluster struct {
	t     *testing.T
	dir   string
	addrs []string  // raft addresses, by node
	nodes []*Node   // nil if stopped
	ids   []disk.ID // by node, of those that start made
	takes int       // made so far
	// elections is the nodes' election timeout; 0 is 300 ms.
	elections time.Duration
	log       io.Writer // of all nodes; nil discards it
	manual    bool      // new nodes need approval
	shards    int       // 0 is 2
	// wall returns the wall clock of node i; nil is the machine's clock.
	wall func(i int) clustertime.Clock
	// dial connects to other nodes; nil is TCP.
	dial func(ctx context.Context, addr string) (net.Conn, error)
	// openDisk opens the disk of node i; nil is disk.Open.
	openDisk func(i int) (disk.Disk, error)
}

// lineCount is a log that counts lines with a given text, by the rest of the line.
type lineCount struct {
	text string

	mu   sync.Mutex // guards seen
	seen map[string]int
}

func countLines(text string) *lineCount { return &lineCount{text: text, seen: map[string]int{}} }

func (l *lineCount) Write(p []byte) (int, error) {
	if _, rest, ok := strings.Cut(string(p), l.text); ok {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.seen[rest]++
	}
	return len(p), nil
}

func (l *lineCount) counts() map[string]int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return maps.Clone(l.seen)
}

func (c *testCluster) config(i int) Config {
	cfg := Config{
		NodeID: fmt.Sprintf("n%d", i+1), DataDir: filepath.Join(c.dir, fmt.Sprint(i)),
		RaftAdvertise: c.addrs[i], HTTPAdvertise: fmt.Sprintf("http://127.0.0.1:%d", 10+i),
		AutoApprove: !c.manual, Shards: cmp.Or(c.shards, 2), Version: "test",
		ElectionTimeout: cmp.Or(c.elections, 300*time.Millisecond),
		OnFatal:         func(err error) { c.t.Errorf("node %d: fatal: %v", i+1, err) },
		OnForward: func(context.Context, uint32, []byte) ([]byte, error) {
			return nil, api.NewProblem(api.NotLeader, "not in this test")
		},
		OnQuestion: func(context.Context, json.RawMessage) (any, error) { return i, nil },
		Dial:       c.dial,
		Logger:     slog.New(slog.NewTextHandler(cmp.Or(c.log, io.Discard), nil)),
	}
	if c.wall != nil {
		cfg.WallClock = c.wall(i)
	}
	if c.openDisk != nil {
		cfg.OpenDisk = func() (disk.Disk, error) { return c.openDisk(i) }
	}
	return cfg
}

// listen listens on node i's port. The first call chooses the port.
func (c *testCluster) listen(i int) net.Listener {
	c.t.Helper()
	addr := "127.0.0.1:0"
	if i < len(c.addrs) {
		addr = c.addrs[i]
	}
	l, err := net.Listen("tcp", addr)
	if err != nil {
		c.t.Fatal(err)
	}
	if i == len(c.addrs) {
		c.addrs = append(c.addrs, l.Addr().String())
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

// joinAll is a --join with every node.
func joinAll(_ int, addrs []string) []string { return addrs }

// startJoined is startCluster with a choice of each node's --join.
func startJoined(t *testing.T, n int, join func(i int, addrs []string) []string) *testCluster {
	t.Helper()
	c := &testCluster{t: t, dir: t.TempDir()}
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
	c.t.Cleanup(func() {
		for i := range c.nodes {
			c.close(i)
		}
	})
	c.ready()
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

// ready waits until every running node passes its checks.
func (c *testCluster) ready() {
	c.t.Helper()
	testutil.Eventually(c.t, "every node is ready", func() bool {
		for _, n := range c.nodes {
			if n == nil {
				continue
			}
			for _, check := range n.Ready() {
				if !check.OK {
					return false
				}
			}
		}
		return true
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

// keyOf returns a key that shard owns.
func keyOf(n *Node, shard uint32) string {
	for i := 0; ; i++ {
		if k := fmt.Sprintf("key-%d", i); n.Catalog().Route(api.Slot(k)) == shard {
			return k
		}
	}
}

// proposal is a take that nobody withdraws.
type proposal struct {
	batch  api.Batch
	result chan proposalResult
}

type proposalResult struct {
	reply []byte
	err   error
}

var testSet = policy.NewSet(api.SetInfo{Policy: "p", Revision: 1,
	Limits: []api.LimitInfo{{Name: "l", Rate: 1, Per: int64(8760 * time.Hour), Burst: 10}}}) // a token a year: none flows in meanwhile

func (p *proposal) Batch() *api.Batch            { return &p.batch }
func (p *proposal) Sets() []*policy.Set          { return []*policy.Set{testSet} }
func (p *proposal) Claim() bool                  { return true }
func (p *proposal) Done(reply []byte, err error) { p.result <- proposalResult{bytes.Clone(reply), err} }

// submit proposes one take with a request id.
func submit(n *Node, shard uint32, id string) <-chan proposalResult {
	p := &proposal{result: make(chan proposalResult, 1)}
	p.batch.Add(api.Op{Kind: api.Take, Policy: p.batch.Ref("p"), Cost: 1, Key: keyOf(n, shard), RequestID: id})
	n.Shards.Submit(shard, p)
	return p.result
}

// take proposes one take with a request id, and returns its result.
func take(t *testing.T, n *Node, shard uint32, id string) (api.Result, error) {
	t.Helper()
	p := <-submit(n, shard, id)
	if p.err != nil {
		return api.Result{}, p.err
	}
	r, err := api.DecodeReply(p.reply)
	if err != nil {
		t.Fatal(err)
	}
	var res api.Result
	if ok, err := r.Next(&res); !ok || err != nil {
		t.Fatalf("reply without a result: %v", err)
	}
	return res, nil
}

// mustTake sends a take to the shard's leader. It tries again if the leader changes.
func (c *testCluster) mustTake(shard uint32) (res api.Result) {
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
		return c.nodes[i].groupList()[group].Snapshot(c.t.Context(), 0) == nil
	})
}
