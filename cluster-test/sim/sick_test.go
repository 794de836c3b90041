//go:build check

package sim

import (
	"context"
	"math/rand/v2"
	"runtime"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/raftnode"
)

// sickness begins on some nodes, and lasts until ctx ends.
type sickness func(ctx context.Context, c scene, nodes []*node)

func syncsOf(d time.Duration) sickness {
	return func(ctx context.Context, _ scene, nodes []*node) {
		for _, n := range nodes {
			n.slowSyncs(d)
			defer n.slowSyncs(0)
		}
		<-ctx.Done()
	}
}

// lostPackets delays what the nodes send and get in 3% of all milliseconds, as if TCP had to send it again.
func lostPackets(ctx context.Context, c scene, nodes []*node) {
	rng := rand.New(rand.NewPCG(c.seed, 1))
	lose := func(from, to string) {
		var delay time.Duration
		if rng.IntN(100) < 3 {
			delay = 200 * time.Millisecond
		}
		c.net.slow(from, to, delay)
	}
	for pause(ctx, time.Millisecond) == nil {
		eachLink(ids(nodes), ids(c.nodes), lose)
		eachLink(ids(c.nodes), ids(nodes), lose)
	}
	c.delay(c.nodes, c.nodes, 0)
}

// starved lets the first node talk for only 10 ms in 100, like a container with a tenth of a CPU.
func starved(ctx context.Context, c scene, nodes []*node) {
	for pause(ctx, 10*time.Millisecond) == nil {
		wake := c.pause(nodes[0])
		time.Sleep(90 * time.Millisecond)
		wake()
	}
}

func fartherAway(ctx context.Context, c scene, nodes []*node) {
	c.delay(nodes, c.nodes, 8*time.Millisecond)
	<-ctx.Done()
}

// infect starts a sickness, and a light load.
func (c scene) infect(s sickness, nodes ...*node) (cure func()) {
	l := c.startLoad(c.overHTTP("HTTP", c.nodes[0]))
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() { s(ctx, c, nodes) })
	return func() {
		cancel()
		running.Wait()
		l.stop()
	}
}

// busy makes a node report that it uses all its CPUs.
func busy(c *raftnode.Config) {
	withDefaultSnapshots(c)
	start, processors := time.Now(), time.Duration(runtime.GOMAXPROCS(0))
	c.CPUTime = func() time.Duration { return time.Since(start) * processors }
}

func (n *node) warnings() string { return strings.Join(n.health().Warnings(), "\n") }

func TestALeaderThatIsMuchSlowerThanItsPeersHandsOver(t *testing.T) {
	for name, tc := range map[string]struct {
		sickness
		part      string
		configure func(*raftnode.Config)
	}{
		"slow syncs":   {syncsOf(50 * time.Millisecond), "disk", withDefaultSnapshots},
		"lost packets": {lostPackets, "network", busy},
		"starved":      {starved, "network or processor", withDefaultSnapshots},
	} {
		t.Run(name, func(t *testing.T) {
			setup{nodes: 3, configure: tc.configure}.run(t, func(t *testing.T, c scene) {
				sick, start := c.leaderOf(1), time.Now()
				cure := c.infect(tc.sickness, sick)
				defer cure()
				c.await("another node leads", func() bool { return c.leaderOf(1) != sick })
				t.Logf("it has handed over after %v", time.Since(start))
				time.Sleep(2 * time.Second)
				testutil.Contains(t, "the warnings", c.leaderOf(1).warnings(), "from "+sick.id+": its "+tc.part)
				// If the shard went to the catalog's leader, balancing moves one of them again.
				c.await("the leaders are spread", func() bool { return c.leaderOf(0) != c.leaderOf(1) })

				cure()
				terms := c.terms()
				time.Sleep(55 * time.Second)
				testutil.Equal(t, "the terms, soon after it has recovered", c.terms(), terms)
				time.Sleep(15 * time.Second)
				c.await("it leads again", func() bool { return c.leaderOf(1) == sick })
				testutil.Equal(t, "the warnings at the end", sick.warnings(), "")
			})
		})
	}
}

func TestLeadersStayUnlessOneNodeIsSick(t *testing.T) {
	for name, tc := range map[string]struct {
		sickness
		everywhere bool
		configure  func(*raftnode.Config)
	}{
		"all have slow syncs":        {syncsOf(50 * time.Millisecond), true, withDefaultSnapshots},
		"all lose packets":           {lostPackets, true, withDefaultSnapshots},
		"the leader is farther away": {fartherAway, false, withDefaultSnapshots},
		"the leader is busy":         {starved, false, busy},
	} {
		t.Run(name, func(t *testing.T) {
			setup{nodes: 3, configure: tc.configure}.run(t, func(t *testing.T, c scene) {
				nodes, terms := []*node{c.leaderOf(1)}, c.terms()
				if tc.everywhere {
					nodes = c.nodes
				}
				defer c.infect(tc.sickness, nodes...)()
				time.Sleep(40 * time.Second)
				testutil.Equal(t, "the warnings", c.nodes[0].warnings(), "")
				testutil.Equal(t, "the terms", c.terms(), terms)
			})
		})
	}
}

func TestANodeThatFailsAtLeadingWaitsLongerEachTime(t *testing.T) {
	setup{nodes: 3, configure: withDefaultSnapshots}.run(t, func(t *testing.T, c scene) {
		preferred, attempts := c.leaderOf(1), 0
		other := without(c.nodes, preferred)[0]
		for end := time.Now().Add(2 * time.Minute); time.Now().Before(end); time.Sleep(time.Second) {
			if c.leaderOf(1) == preferred {
				attempts++
				c.makeLeader(other, 1)
			}
		}
		testutil.Between(t, "how often it has led", attempts, 3, 5) // at first, and after about 0, 10, 30 and 70 s
	})
}

func TestSlowSyncsAreNoOverload(t *testing.T) {
	setup{nodes: 3, configure: withDefaultSnapshots}.run(t, func(t *testing.T, c scene) {
		defer c.infect(syncsOf(30*time.Millisecond), c.nodes...)()
		time.Sleep(2 * time.Second)
		leader := c.leaderOf(1)
		var takers []*taker
		for _, key := range strings.Fields("a b c d e") {
			takers = append(takers, c.overHTTP(key, leader))
		}
		l := c.startLoad(takers...)
		defer l.stop()
		l.busyFor(5 * time.Second)
		testutil.Equal(t, "the advice", strings.Join(leader.health().Advice, "\n"), "")
	})
}

func TestAFarNodeHidesNoSlowDisk(t *testing.T) {
	setup{nodes: 3, configure: withDefaultSnapshots}.run(t, func(_ *testing.T, c scene) {
		leader := c.leaderOf(1)
		far := without(c.nodes, leader, c.leaderOf(0))
		c.delay(far, c.nodes, 35*time.Millisecond)
		c.delay(c.nodes, far, 35*time.Millisecond)
		l := c.startLoad(c.overHTTP("HTTP", leader))
		defer l.stop()
		time.Sleep(15 * time.Second)
		leader.slowSyncs(50 * time.Millisecond)
		c.await("the leader hands over", func() bool { return c.leaderOf(1) != leader })
	})
}

func TestALeaderCanStopWhileAFollowerHasVerySlowSyncs(t *testing.T) {
	setup{nodes: 3, configure: withDefaultSnapshots}.run(t, func(t *testing.T, c scene) {
		leader := c.leaderOf(1)
		slow := without(c.nodes, leader, c.leaderOf(0))[0]
		good := without(c.nodes, leader, slow)[0]
		defer c.infect(syncsOf(200*time.Millisecond), slow)()
		time.Sleep(20 * time.Second)

		tk := c.overHTTP("HTTP at the good follower", good)
		l := c.startLoad(tk)
		term := good.group(1).Replica.Term()
		testutil.Must(t, leader.terminate())
		time.Sleep(10 * time.Second)
		l.stop()
		testutil.Equal(t, "the elections", good.group(1).Replica.Term()-term, 1)
		c.checkTakes(tk, time.Second)
	})
}
