//go:build check

package sim

import (
	"context"
	"errors"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	dto "github.com/prometheus/client_model/go"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/cluster-test/send"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/raftnode"
	"github.com/rlstore/rlstore/raftnode/replica"
)

// All times in this file are virtual, so the bounds hold on a busy machine, too.

// failure is something that happens to a node for failureTime.
type failure struct {
	name        string
	longestWait time.Duration
	stillServes bool // the node has callers of its own
	begin       func(c scene, n *node) (end func())
}

const (
	failureTime = 5 * time.Second
	noWait      = 30 * time.Millisecond
	// failoverTrips is how many round trips it takes to connect, elect a leader, find it, and repeat a take.
	failoverTrips = 15
)

var (
	killed = failure{"is killed", 75 * time.Millisecond, false, func(c scene, n *node) func() { return c.down(n, false) }}
	silent = failure{"goes silent", 500 * time.Millisecond, false, func(c scene, n *node) func() { return c.pause(n) }}
	hung   = failure{"has a disk that hangs", 600 * time.Millisecond, true, func(_ scene, n *node) func() {
		n.disk.hang(failureTime)
		return func() {}
	}}
)

// withDefaultSnapshots undoes the simulation's tiny snapshots.
func withDefaultSnapshots(c *raftnode.Config) { c.SnapshotBytes, c.TrailingBytes = 0, 0 }

// inZones has nodes so far apart that calls overlap.
var inZones = setup{nodes: 3, zones: 3, distance: time.Millisecond, configure: withDefaultSnapshots}

func TestCallersHardlyNoticeThatALeaderFails(t *testing.T) {
	for _, tc := range []struct {
		name string
		setup
		failures, inSoak []failure
	}{
		{"three voters", setup{nodes: 3}, []failure{killed, silent, hung}, nil},
		{"in zones", inZones, []failure{killed, silent, hung}, nil},
		{"five voters", setup{nodes: 5}, []failure{silent}, []failure{killed, hung}},
		{"a node without a replica", setup{nodes: 4, factor: "3"}, []failure{killed}, []failure{silent, hung}},
		{"deferred syncs", setup{nodes: 3, fsyncInterval: 100 * time.Millisecond}, []failure{hung}, nil},
	} {
		tc.configure = withDefaultSnapshots
		if testutil.Soaking() {
			tc.failures = append(tc.failures, tc.inSoak...)
		}
		for _, f := range tc.failures {
			f.longestWait += failoverTrips * 2 * tc.distance
			t.Run(tc.name+"/the leader "+f.name, func(t *testing.T) {
				tc.run(t, func(_ *testing.T, c scene) { c.failUnderLoad(c.leaderOf(1), f) })
			})
		}
	}
}

// Under a light load, entries could still flow when the leader transfers leadership. Its successor would lose to a
// longer log.
func TestALeaderInZonesWhoseDiskHangsIsReplacedInOneElection(t *testing.T) {
	for seed := range uint64(6) { // that depends on when the takes arrive
		s := inZones
		s.seed = seed << 32
		s.run(t, func(t *testing.T, c scene) {
			leader := c.leaderOf(1)
			tk := c.withClient("client", c.nodes)
			defer tk.close()
			c.medianWait(tk, 40, time.Second)
			testutil.Equal(t, "calls may overlap", leader.group(1).Replica.IsPipelined(), true)
			before := leader.group(1).Replica.Term()
			leader.disk.hang(9 * time.Second)
			defer leader.disk.mend()
			tk.takeOnce()
			time.Sleep(longestStall)
			c.medianWait(tk, 40, time.Second)
			testutil.Equal(t, "new terms", c.leaderOf(1).group(1).Replica.Term()-before, 1)
			c.checkTakes(tk, hung.longestWait)
		})
	}
}

func TestCallersDoNotNoticeThatAFollowersDiskHangs(t *testing.T) {
	setup{nodes: 3, configure: withDefaultSnapshots}.run(t, func(_ *testing.T, c scene) {
		f := hung
		f.longestWait = noWait
		c.failUnderLoad(without(c.nodes, c.leaderOf(0), c.leaderOf(1))[0], f)
	})
}

// failUnderLoad checks what callers see while a node fails, and when it comes back.
func (c scene) failUnderLoad(victim *node, f failure) {
	leader, healthy := c.leaderOf(1), without(c.nodes, victim)
	through := pick(c.w.rng, healthy)
	if others := without(healthy, c.assignedNodes(1)...); len(others) > 0 {
		through = others[0]
	}
	endpoints := append([]*node{victim}, healthy...)
	takers := []*taker{
		c.overHTTP("HTTP", through),
		c.withClient("client", endpoints),
		c.withClient("client with only endpoints", endpoints, client.WithOnlyEndpoints()),
	}
	if f.stillServes {
		takers = append(takers, c.overHTTP("HTTP to the failing node", victim))
	}
	l := c.startLoad(takers...)
	defer l.stop()
	l.busyFor(100*time.Millisecond + upTo(c.w.rng, 200*time.Millisecond))

	end := f.begin(c, victim)
	l.busyFor(f.longestWait + 100*time.Millisecond)
	time.Sleep(failureTime - f.longestWait - 100*time.Millisecond)
	elections := electionsOf(healthy)
	end()
	l.busyFor(300 * time.Millisecond)
	c.await("the shard has its first leader again", func() bool { return leader.group(1).Serving() })
	l.busyFor(100 * time.Millisecond)
	l.stop()

	testutil.Equal(c.t, "elections after the failure", electionsOf(healthy)-elections, 0)
	for _, tk := range takers {
		c.checkTakes(tk, f.longestWait)
	}
}

func TestAHealthyClusterHoldsNoElections(t *testing.T) {
	const farAway = 80 * time.Millisecond
	stopAndGo := func(c scene) {
		for range 4 {
			l := c.startLoad(c.overHTTP("HTTP", pick(c.w.rng, c.nodes)))
			l.busyFor(500 * time.Millisecond)
			l.stop()
			time.Sleep(upTo(c.w.rng, 5*time.Second))
		}
	}
	follower := func(c scene) *node { return without(c.nodes, c.leaderOf(0), c.leaderOf(1))[0] }
	for _, tc := range []struct {
		name    string
		disturb func(scene)
	}{
		{"with distant nodes", func(c scene) {
			c.delay(c.nodes, c.nodes, farAway/2) // there and back
			time.Sleep(20 * time.Second)
			stopAndGo(c)
		}},
		{"with nodes that are twice as distant", func(c scene) {
			c.delay(c.nodes, c.nodes, farAway/2)
			time.Sleep(time.Second)
			c.delay(c.nodes, c.nodes, farAway)
			time.Sleep(20 * time.Second)
			stopAndGo(c)
		}},
		{"when a silent follower comes back", func(c scene) {
			for _, d := range []time.Duration{400 * time.Millisecond, 1500 * time.Millisecond, 5 * time.Second} {
				wake := c.pause(follower(c))
				time.Sleep(d)
				wake()
				time.Sleep(2 * time.Second)
			}
		}},
		{"when all disks are slow", func(c scene) {
			for _, n := range c.nodes {
				n.disk.change(func(d *drive) { d.slow = 400 * time.Millisecond })
			}
			stopAndGo(c)
		}},
	} {
		t.Run(tc.name, func(t *testing.T) {
			setup{nodes: 3, configure: withDefaultSnapshots}.run(t, func(t *testing.T, c scene) {
				before, elections := c.terms(), electionsOf(c.nodes)
				tc.disturb(c)
				c.delay(c.nodes, c.nodes, 0)
				testutil.Equal(t, "elections", electionsOf(c.nodes)-elections, 0)
				testutil.Equal(t, "the terms of the catalog and the shard", c.terms(), before)
			})
		})
	}
}

// electionsOf returns the sum of rlstore_elections_total, without handovers.
func electionsOf(nodes []*node) (sum float64) {
	isFailover := func(l *dto.LabelPair) bool { return l.GetName() == "cause" && l.GetValue() != string(replica.Handover) }
	for _, n := range nodes {
		for _, g := range n.proc.srv.Node().Groups().All() {
			for _, metric := range g.Replica.Metrics() {
				var m dto.Metric
				if metric.Write(&m) == nil && slices.ContainsFunc(m.GetLabel(), isFailover) {
					sum += m.GetCounter().GetValue()
				}
			}
		}
	}
	return sum
}

// taker sends takes without request ids. Its name is its key.
type taker struct {
	name  string
	take  func(context.Context) error
	close func()

	mu          sync.Mutex // guards the rest
	takes       int64
	errs        []error
	longestWait time.Duration
	longestAt   time.Time
}

func (c scene) overHTTP(name string, to *node) *taker {
	hc := &http.Client{Transport: c.transport(callerHost(1))}
	node := send.HTTP{Client: hc, Addr: to.http(), Timeout: 2 * failureTime}
	return &taker{name: name, close: hc.CloseIdleConnections, take: func(ctx context.Context) error {
		return node.Call(ctx, "POST", "/v1/take", api.TakeRequest{Policy: "api", Key: name}, nil)
	}}
}

func (c scene) withClient(name string, endpoints []*node, opts ...client.Option) *taker {
	var urls []string
	for _, n := range endpoints {
		urls = append(urls, "http://"+n.http())
	}
	hc := &http.Client{Transport: c.transport(callerHost(2))}
	cl, err := client.New(urls, append(opts, client.WithHTTPClient(hc))...)
	testutil.Must(c.t, err)
	return &taker{name: name, close: func() { cl.Close(); hc.CloseIdleConnections() }, take: func(ctx context.Context) error {
		_, err := cl.Take(ctx, "api", name, 1)
		return err
	}}
}

func (tk *taker) takeOnce() {
	start := time.Now()
	err := tk.take(context.Background())
	tk.mu.Lock()
	defer tk.mu.Unlock()
	tk.takes++
	if err != nil {
		tk.errs = append(tk.errs, err)
	}
	if wait := time.Since(start); wait > tk.longestWait {
		tk.longestWait, tk.longestAt = wait, start
	}
}

// checkTakes checks that all takes have succeeded in time, and were charged once.
func (c scene) checkTakes(tk *taker, longestWait time.Duration) {
	c.t.Logf("%s: %d takes; the one at %s waited longest, %v", tk.name, tk.takes, tk.longestAt.Format("15:04:05.000"), tk.longestWait)
	testutil.Between(c.t, tk.name+": the longest wait", tk.longestWait, 0, longestWait)
	if len(tk.errs) > 0 {
		c.t.Errorf("%s: %d takes failed: %.1000v", tk.name, len(tk.errs), errors.Join(tk.errs...))
	}
	state, err := c.op.cl.Peek(c.t.Context(), "api", tk.name)
	testutil.Must(c.t, err)
	testutil.Equal(c.t, tk.name+": charged", quota-state.Remaining, tk.takes)
}

// load makes each taker send takes without waiting for earlier ones: 200 a second while it is busy. Otherwise, it saves
// CPU time, and sends 20.
type load struct {
	busy atomic.Bool
	stop func() // waits for the answers; later calls do nothing
}

func (c scene) startLoad(takers ...*taker) *load {
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	l := &load{stop: sync.OnceFunc(func() {
		cancel()
		running.Wait()
		for _, tk := range takers {
			tk.close()
		}
	})}
	for _, tk := range takers {
		offset := upTo(c.w.rng, 5*time.Millisecond)
		running.Go(func() {
			time.Sleep(offset)
			for i := 0; pause(ctx, 5*time.Millisecond) == nil; i++ {
				if l.busy.Load() || i%10 == 0 {
					running.Go(tk.takeOnce)
				}
			}
		})
	}
	return l
}

func (l *load) busyFor(d time.Duration) {
	l.busy.Store(true)
	time.Sleep(d)
	l.busy.Store(false)
}
