//go:build check

package sim

import (
	"fmt"
	"testing"
	"time"

	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/raftnode"
)

// longestStall is how long one disk may stall without an effect on takes.
const longestStall = 5 * time.Second

func TestNoTakeWaitsForOneStalledDisk(t *testing.T) {
	for name, s := range map[string]setup{
		"three voters, with many snapshots": {nodes: 3}, "in zones": inZones, "five voters": {nodes: 5},
	} {
		t.Run(name, func(t *testing.T) {
			s.run(t, func(t *testing.T, c scene) {
				takers := append(c.takersAtEachNode("HTTP")[:3], c.withClient("client", c.nodes))
				l := c.startLoad(takers...)
				defer l.stop()
				l.busyFor(100 * time.Millisecond)
				leader := c.leaderOf(1)
				term := leader.group(1).Replica.Term()
				for _, n := range []*node{leader, pick(c.w.rng, without(c.nodes, leader))} {
					for _, d := range []time.Duration{150 * time.Millisecond, longestStall} {
						n.disk.hang(d)
						l.busyFor(200 * time.Millisecond)
						time.Sleep(d + time.Second)
					}
				}
				l.stop()
				testutil.Equal(t, "the term", leader.group(1).Replica.Term(), term)
				for _, tk := range takers {
					c.checkTakes(tk, 20*time.Millisecond+8*s.distance) // a new connection, and three hops
				}
			})
		})
	}
}

// The leader's disk stalls, and some followers are partitioned. Then all lose power, and the shortest logs start first.
func TestTakesDuringAStallSurviveLostPower(t *testing.T) {
	for _, tc := range []struct{ nodes, cutOff int }{{3, 0}, {3, 1}, {5, 1}, {5, 2}} {
		t.Run(fmt.Sprintf("%d of %d are cut off", tc.cutOff, tc.nodes), func(t *testing.T) {
			setup{nodes: tc.nodes}.run(t, func(_ *testing.T, c scene) { c.losePowerInStall(tc.cutOff) })
		})
	}
	t.Run("only the leader syncs each write", func(t *testing.T) {
		mixed := setup{nodes: 3, configure: func(cfg *raftnode.Config) {
			withDefaultSnapshots(cfg)
			if cfg.Name != "n2" { // the preferred leader
				cfg.FsyncInterval = 10 * time.Second
			}
		}}
		mixed.run(t, func(t *testing.T, c scene) {
			tk := c.overHTTP("HTTP", c.named("n2"))
			defer tk.close()
			c.named("n2").disk.hang(150 * time.Millisecond)
			tk.takeOnce()
			testutil.Between(t, "the wait for the only real copy", tk.longestWait, 150*time.Millisecond, time.Second)
		})
	})
}

func (c scene) losePowerInStall(cutOff int) {
	leader := c.leaderOf(1)
	followers := without(c.nodes, leader)
	tk := c.overHTTP("HTTP", leader)
	l := c.startLoad(tk)
	l.busyFor(100 * time.Millisecond)
	reconnect := c.separate(ids(followers[:cutOff]), ids(c.nodes))
	leader.disk.hang(time.Minute)
	l.busyFor(600 * time.Millisecond)
	for _, n := range c.nodes {
		n.proc.cutOff(false)
	}
	for _, n := range c.nodes {
		n.kill(true)
		c.power.cut(n)
	}
	l.stop()
	reconnect()
	leader.disk.mend()
	for _, n := range append([]*node{leader}, followers[:len(c.nodes)/2]...) {
		c.begin(n)
	}
	c.leaderOf(1)
	for _, n := range c.nodes {
		c.begin(n)
	}
	testutil.Must(c.t, c.waitReady(c.nemesis))
	state, err := c.op.cl.Peek(c.t.Context(), "api", tk.name)
	testutil.Must(c.t, err)
	testutil.Between(c.t, "charged", quota-state.Remaining, tk.takes-int64(len(tk.errs)), tk.takes)
	time.Sleep(2 * failureTime) // until the retries inside the killed nodes have ended
}

// These need the leader's own disk, so it transfers leadership.
func TestChangesDuringAStallLoseNoTake(t *testing.T) {
	for name, change := range map[string]func(scene){
		"a split":      func(c scene) { c.splitInto(2) },
		"a removal":    func(c scene) { <-c.beginRemoval(without(c.nodes, c.leaderOf(0), c.leaderOf(1))[0]) },
		"many entries": func(c scene) { c.growLog(17 << 20) },
	} {
		t.Run(name, func(t *testing.T) {
			setup{nodes: 4, configure: withDefaultSnapshots}.run(t, func(t *testing.T, c scene) {
				leader, tk := c.leaderOf(1), c.withClient("client", c.nodes)
				term := leader.group(1).Replica.Term()
				l := c.startLoad(tk)
				defer l.stop()
				if name == "a split" { // so that its fork falls into the stall
					go requestSplit(t.Context(), c.op.cl, 2)
					c.await("the split is committed", func() bool { return leader.proc.srv.Node().CatalogView().SplitCommitted() })
					time.Sleep(100 * time.Millisecond)
				}
				leader.disk.hang(4 * time.Second)
				l.busyFor(100 * time.Millisecond)
				change(c)
				time.Sleep(4 * time.Second)
				l.stop()
				testutil.Equal(t, "it has handed over", c.leaderOf(1).group(1).Replica.Term() > term, true)
				c.checkTakes(tk, longestStall)
			})
		})
	}
}

func TestClusterTimeKeepsItsPaceDuringAStall(t *testing.T) {
	setup{nodes: 3, configure: withDefaultSnapshots}.run(t, func(t *testing.T, c scene) {
		leader := c.leaderOf(1)
		l := c.startLoad(c.overHTTP("HTTP", leader))
		defer l.stop()
		l.busyFor(100 * time.Millisecond)
		shard := leader.proc.srv.Node().Groups().Shard(1)
		before := shard.Time()
		leader.disk.hang(3 * time.Second)
		defer leader.disk.mend()
		time.Sleep(2 * time.Second)
		testutil.Between(t, "two seconds", time.Duration(shard.Time()-before), 1900*time.Millisecond, 2020*time.Millisecond)
	})
}

func TestANodeThatKeepsStallingStaysAFollower(t *testing.T) {
	for shard := uint32(1); shard <= 3; shard++ { // each node leads one
		setup{nodes: 3, shards: 3, configure: withDefaultSnapshots}.run(t, func(t *testing.T, c scene) {
			sick, losses := c.nodes[shard%3], 0
			c.await(sick.id+" leads its shard", sick.group(shard).Serving)
			for range 8 {
				led, term := sick.group(shard).Serving(), sick.group(shard).Replica.Term()
				wake := c.pause(sick)
				time.Sleep(700 * time.Millisecond)
				wake()
				time.Sleep(7300 * time.Millisecond)
				if led && sick.group(shard).Replica.Term() > term {
					losses++
				}
			}
			testutil.Equal(t, "times that "+sick.id+" has lost its shard", losses, 2)
			if shard == 1 {
				c.down(sick, false)()
				c.await("a new process gets the shard", func() bool { return c.leaderOf(shard) == sick })
			}
		})
	}
}
