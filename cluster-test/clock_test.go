package clustertest

import (
	"path/filepath"
	"testing"
	"time"

	"github.com/rlstore/rlstore/cluster-test/process"
)

// The monotonic clocks of all nodes jump by hours or flicker by milliseconds, and leaders change.
// If a jump counted, it would refill the buckets.
func TestJumpingClocksChangeNoDecision(t *testing.T) {
	t.Parallel()
	rng := newRand(t)
	clocks := map[*node]*movableClock{}
	const flicker = 10 * time.Millisecond
	c := newCluster(t, func(n *node) { useTestBinary(n) })
	for _, n := range c.nodes {
		clocks[n] = newClock(t, c, n)
	}
	c.startForTest(t)

	hourly := c.nodes[0].putBucketPolicy(t, unique("hourly"), 100, time.Hour, 100)
	fast := c.nodes[0].putBucketPolicy(t, unique("fast"), 50, time.Second, 20)
	h, cl := newHistory(hourly, fast), c.client(t)
	// Nodes don't ignore steps of less than a second, so each round can add one flicker.
	const rounds = 3
	h.slack = rounds * flicker
	hourlyLoad := startLoad(t, cl, h, hourly.Name, []string{"k"}, 3)
	fastLoad := startLoad(t, cl, h, fast.Name, []string{"k", "l"}, 6)
	jump := func(n *node, d time.Duration) {
		t.Helper()
		t.Logf("%v: the clock of %s jumps by %v", h.now().Round(time.Millisecond), n.ID, d)
		clocks[n].jump(t, d)
		fastLoad.waitForAnswers(t, 20)
	}
	for round := range rounds {
		fastLoad.waitForAnswers(t, 50)
		leader := c.leaderOf(t, "k")
		followers := c.others(leader)
		hours := time.Duration(1+rng.IntN(1000)) * time.Hour
		jump(leader, hours)
		jump(followers[0], -hours)
		jump(followers[1], time.Hour)
		jump(leader, -2*hours)
		for _, n := range c.nodes {
			eventually(t, n.ID+" notices that its clock jumped", func() error {
				jumps, err := n.metric("rlstore_clock_jumps_total")
				if err == nil && jumps == 0 {
					err = errNotYet
				}
				return err
			})
		}
		tick := time.NewTicker(time.Millisecond)
		for range 100 {
			for _, n := range c.nodes {
				clocks[n].jump(t, flicker)
			}
			<-tick.C
			for _, n := range c.nodes {
				clocks[n].jump(t, -flicker)
			}
			<-tick.C
		}
		tick.Stop()
		// One of the followers becomes the leader, and continues the old leader's time.
		if round%2 == 0 {
			leader.terminate(t)
		} else {
			leader.kill(t)
		}
		jump(followers[0], time.Hour)
		jump(followers[1], -time.Hour)
		leader.start(t)
		leader.waitReady(t)
	}
	hourlyLoad.finish(t)
	fastLoad.finish(t)
	h.verify(t)

	elapsed := h.now()
	if got, most := h.allowed(hourly.Name, "k"), 100+int64(elapsed*100/time.Hour)+1; got < 100 || got > most {
		t.Errorf("%d tokens of %s were taken in %v, want 100 to %d", got, hourly.Name, elapsed, most)
	}
}

// movableClock is a node's clock that a test can move.
type movableClock struct {
	file  string
	shift time.Duration
}

func newClock(t testing.TB, c *cluster, n *node) *movableClock {
	t.Helper()
	m := &movableClock{file: filepath.Join(c.root, n.ID+".clock")}
	m.jump(t, 0)
	n.Env = append(n.Env, clockEnv+"="+m.file)
	return m
}

func (m *movableClock) jump(t testing.TB, d time.Duration) {
	t.Helper()
	m.shift += d
	if err := process.SetClock(m.file, m.shift); err != nil {
		t.Fatal(err)
	}
}
