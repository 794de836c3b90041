package sim

import (
	"bytes"
	"context"
	"fmt"
	"math/rand/v2"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/cluster-test/check"
	"github.com/rlstore/rlstore/cluster-test/send"
	"github.com/rlstore/rlstore/cluster-test/workload"
	"github.com/rlstore/rlstore/raftnode"
)

// world is one simulation.
type world struct {
	t       *testing.T
	seed    uint64
	rng     *rand.Rand // only for the main goroutine
	start   time.Time
	net     *network
	log     *logBuffer
	power   *powerRecord
	voters  voterRecord
	copies  copyRecord
	traps   traps
	elector elector

	overlaps  atomic.Int64 // see countOverlaps
	pipelines pipelineRecord

	load     *workload.Workload
	retrying sync.WaitGroup // see splitShards

	tempDir string // a real directory, in which nodes store a backup while they restore it; or ""

	configure func(*raftnode.Config) // for each process; may be nil

	nodes []*node // only for the main goroutine

	addressMu sync.Mutex
	addresses []string // of the nodes' APIs; only grows

	// These depend on the seed.
	shards        int    // at the start
	firstFactor   string // the replication factor at the start; "" if the cluster never has one or splits
	zones         int    // 0 if nodes have none
	maxFaults     int    // at the same time
	snapshotBytes uint64
	callers       int
	greedy        int             // callers that take as much as they can
	faults        time.Duration   // how long faults happen
	intervals     []time.Duration // the values of --fsync-interval that nodes choose from
	syncTime      time.Duration   // adds to that of each sync

	counts   map[string]int   // faults by kind
	replicas []*check.Replica // of all processes so far; only for the main goroutine
}

// source returns the random source for one purpose. A change to one purpose doesn't affect others.
func (w *world) source(purpose uint64) *rand.Rand { return rand.New(rand.NewPCG(w.seed, purpose)) }

// pick returns a random element.
func pick[T any](rng *rand.Rand, list []T) T { return list[rng.IntN(len(list))] }

// upTo returns a random duration below d.
func upTo(rng *rand.Rand, d time.Duration) time.Duration { return time.Duration(rng.Int64N(int64(d))) }

// The purposes of random sources.
const (
	ofPlan = iota
	ofNetwork
	ofPolicies
	ofIntervals
	ofGrowth
	ofElections
	ofDistance
	ofDisks   = 100
	ofCallers = 1000
)

// fsyncIntervals has the kinds of clusters: all nodes wait for the disk, none does, or they differ.
var fsyncIntervals = [][]time.Duration{
	{0},
	{100 * time.Millisecond},
	{2 * time.Second},
	{0, 10 * time.Millisecond, 500 * time.Millisecond, 10 * time.Second},
}

// defersSyncs reports whether nodes may run with --fsync-interval.
func (w *world) defersSyncs() bool { return slices.Max(w.intervals) > 0 }

// grows reports whether the operator sets replication factors and splits shards.
func (w *world) grows() bool { return w.firstFactor != "" }

// planGrowth chooses how a growing cluster begins, and returns its number of nodes.
func (w *world) planGrowth(rng *rand.Rand) (nodes int) {
	w.maxFaults, w.zones = 1+rng.IntN(3), pick(rng, []int{0, 2, 3, 3})
	w.firstFactor = pick(rng, []string{"3", "3", "3", "3", "3", "3", "5", api.ReplicateToAll})
	// It has more nodes and shards, and needs time to come to rest, so it saves CPU time elsewhere.
	w.load.Pace, w.greedy, w.faults = 2*w.load.Pace, w.greedy/2, w.faults*2/3
	if w.firstFactor == "5" {
		return 5
	}
	return pick(rng, []int{3, 3, 3, 5})
}

func newWorld(t *testing.T, seed uint64) *world {
	w := &world{t: t, seed: seed, start: time.Now(), log: &logBuffer{}, counts: map[string]int{}}
	w.rng = w.source(ofPlan)
	w.net = newNetwork(w.source(ofNetwork))
	w.load = &workload.Workload{
		Policies: workload.NewPolicies(w.source(ofPolicies)), Journal: workload.NewJournal(), Errorf: t.Errorf,
		Nodes: w.known, Pace: time.Duration(5+w.rng.IntN(40)) * time.Millisecond,
	}
	w.shards = 1 + w.rng.IntN(2)
	w.snapshotBytes = 4096 << w.rng.IntN(5)
	w.callers = 3 + w.rng.IntN(4)
	w.greedy = w.rng.IntN(3)
	w.faults = time.Duration(6+w.rng.IntN(14)) * time.Second
	n := 3
	if w.rng.IntN(6) == 0 {
		n = 5
	}
	w.intervals = pick(w.source(ofIntervals), fsyncIntervals)
	if withoutVotingRule() {
		w.intervals = fsyncIntervals[2]
	}
	if w.maxFaults = 3; seed%4 != 0 && !withoutVotingRule() {
		n = w.planGrowth(w.source(ofGrowth))
	}
	w.planDistance(w.source(ofDistance))
	w.power = newPowerRecord(n)
	w.elector.plan(w.source(ofElections))
	var join []string
	for i := range n {
		join = append(join, fmt.Sprintf("n%d:9101", i+1))
	}
	for range n {
		w.addNode(n, join)
	}
	return w
}

// addNode adds a machine, but doesn't start a process on it.
func (w *world) addNode(expect int, join []string) *node {
	i := len(w.nodes)
	n := &node{
		id: fmt.Sprintf("n%d", i+1), w: w, expect: expect, join: join,
		disk: newDisk(w.source(ofDisks + uint64(i))), clock: newClock(upTo(w.rng, 1000*time.Hour)),
		wall: newClock(time.Duration(time.Now().UnixNano())), fsyncInterval: pick(w.rng, w.intervals),
	}
	if w.zones > 0 {
		n.zone = fmt.Sprint("z", pick(w.rng, []int{i, i, i, 0})%w.zones)
	}
	w.nodes = append(w.nodes, n)
	w.addressMu.Lock()
	w.addresses = append(w.addresses, n.http())
	w.addressMu.Unlock()
	return n
}

// known returns the addresses of all nodes so far.
func (w *world) known() []string {
	w.addressMu.Lock()
	defer w.addressMu.Unlock()
	return w.addresses
}

// members returns the nodes that were not removed.
func (w *world) members() (list []*node) {
	for _, n := range w.nodes {
		if !n.gone {
			list = append(list, n)
		}
	}
	return list
}

// logf adds a line to the log of the simulation.
func (w *world) logf(format string, args ...any) {
	fmt.Fprintf(w.log, "time=%s SIMULATION "+format+"\n", append([]any{time.Now().Format("15:04:05.000")}, args...)...)
}

// run runs the simulation and reports to w.t what went wrong.
func (w *world) run() {
	defer w.stop()
	for _, n := range w.nodes {
		if err := n.start(); err != nil {
			w.t.Errorf("node %s did not start on an empty disk: %v", n.id, err)
			return
		}
	}
	operator, editor := w.caller(w.callers), w.caller(w.callers+1)
	defer operator.close()
	defer editor.close()
	nemesis := &nemesis{w: w, rng: w.rng, op: operator}
	if err := w.waitReady(nemesis); err != nil {
		w.t.Errorf("the cluster did not form: %v", err)
		return
	}
	if err := editor.CreatePolicies(); err != nil {
		w.t.Error(err)
		return
	}
	ctx, cancel := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	wg.Go(func() { editor.RunEditor(ctx, time.Second) })
	var spenders []*caller
	for i := range w.callers {
		c := w.caller(i)
		defer c.close()
		spenders = append(spenders, c)
		wg.Go(func() { c.Run(ctx) })
	}
	for i := range w.greedy {
		c := w.caller(w.callers + 2 + i)
		defer c.close()
		wg.Go(func() { c.RunGreedy(ctx) })
	}
	if w.net.distance > 0 && !withoutVotingRule() { // other faults leave few pipelines that last long enough
		nemesis.cause(backlog)
	}
	nemesis.run(w.faults)
	if w.rng.IntN(3) == 0 {
		nemesis.cause(calm)
	}
	nemesis.cause(lastOutage)
	nemesis.healAll()
	w.counts[forcedElection] = w.elector.end()
	err := w.waitReady(nemesis)
	for _, s := range w.traps.replace(nil) {
		w.counts[s.faultName()]++
	}
	if err == nil { // a trap may have sprung at the last moment
		err = w.waitReady(nemesis)
	}
	cancel()
	wg.Wait()
	w.retrying.Wait()
	if err != nil {
		w.t.Errorf("the cluster was not ready a minute after the last fault ended: %v", err)
		return
	}
	var addrs []string
	for _, n := range w.members() {
		addrs = append(addrs, n.http())
	}
	if w.defersSyncs() { // earlier listings may show what was lost with the power
		w.load.Journal.History().Listings = nil
	}
	time.Sleep(workload.ReportTime)
	w.checkSurvivors(spenders, operator, addrs[0])
	for _, n := range w.nodes {
		if n.gone {
			w.load.Journal.Started(n.http()) // it can't report any more
		}
	}
	operator.ListUsage(addrs)
	if w.grows() {
		addrs = []string{pick(w.rng, addrs)}
	}
	operator.PeekEverything(addrs)
}

// waitReady waits until every node is ready and at rest. It restarts nodes that end.
func (w *world) waitReady(n *nemesis) error {
	deadline := time.Now().Add(time.Minute)
	for {
		err := w.ready(n)
		if err == nil || time.Now().After(deadline) {
			return err
		}
		n.revive()
		time.Sleep(200 * time.Millisecond)
	}
}

func (w *world) ready(nemesis *nemesis) error {
	for _, n := range w.members() {
		if !n.running() {
			if n.proc != nil && n.proc.err != nil {
				return fmt.Errorf("node %s has ended: %w", n.id, n.proc.err)
			}
			return fmt.Errorf("node %s has ended", n.id)
		}
		err := nemesis.op.node(n.http(), time.Second).Call(context.Background(), "GET", "/readyz?verbose", nil, nil)
		if err == nil {
			err = nemesis.atRest(n)
		}
		if err != nil {
			return fmt.Errorf("node %s: %w", n.id, err)
		}
	}
	return nil
}

// callerHost returns the host of a caller. It is an IP address, because nodes tell callers apart by that.
func callerHost(i int) string { return fmt.Sprintf("192.0.2.%d", 1+i) }

// callerHosts returns the hosts of the callers that are not greedy.
func (w *world) callerHosts() (hosts []string) {
	for i := range w.callers {
		hosts = append(hosts, callerHost(i))
	}
	return append(hosts, callerHost(w.callers+1)) // the editor
}

// caller has its own host and connections.
type caller struct {
	*workload.Caller
	cl   *client.Client
	http *http.Client
}

func (w *world) caller(i int) *caller {
	var urls []string
	for _, a := range w.known() {
		urls = append(urls, "http://"+a)
	}
	hc := &http.Client{Transport: w.transport(callerHost(i))}
	cl, err := client.New(urls, client.WithHTTPClient(hc))
	if err != nil {
		panic(err)
	}
	calls := w.load.NewCaller(i+1, w.source(ofCallers+uint64(i)), &send.Client{Client: cl}, hc)
	return &caller{Caller: calls, cl: cl, http: hc}
}

func (c *caller) node(addr string, timeout time.Duration) send.HTTP {
	return send.HTTP{Client: c.http, Addr: addr, Timeout: timeout}
}

func (c *caller) close() {
	c.cl.Close()
	c.http.CloseIdleConnections()
}

// stop ends every node with SIGTERM.
func (w *world) stop() {
	var wg sync.WaitGroup
	for _, n := range w.nodes {
		wg.Go(func() {
			if err := n.terminate(); err != nil {
				w.t.Errorf("node %s did not stop cleanly: %v", n.id, err)
			}
		})
	}
	wg.Wait()
}

// logBuffer keeps the first maxLogBytes bytes of the nodes' logs.
type logBuffer struct {
	mu  sync.Mutex
	buf bytes.Buffer
}

const maxLogBytes = 8 << 20

// Write implements io.Writer.
func (m *logBuffer) Write(b []byte) (int, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.buf.Len() < maxLogBytes {
		m.buf.Write(b)
	}
	return len(b), nil
}
