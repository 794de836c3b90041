//go:build check

package sim

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/cluster-test/send"
	"github.com/rlstore/rlstore/internal/cluster/diskspace"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/observe/health"
)

// closePort drops the packets to a node's raft port.
func (c scene) closePort(n *node) (mend func()) {
	c.w.logf("the raft port of %s is closed", n.id)
	c.net.closePort(n.raft())
	return func() { c.net.openPort(n.raft()) }
}

func (c scene) terms() string {
	return fmt.Sprint(c.leaderOf(0).group(0).Replica.Term(), c.leaderOf(1).group(1).Replica.Term())
}

func (c scene) takersAtEachNode(name string) (takers []*taker) {
	for _, n := range c.nodes {
		takers = append(takers, c.overHTTP(name+" at "+n.id, n))
	}
	return takers
}

// changePolicyAt returns once a node has created a policy, and all nodes have taken from it.
func (c scene) changePolicyAt(n *node) {
	hc := &http.Client{Transport: c.transport(callerHost(1))}
	defer hc.CloseIdleConnections()
	doc := api.Policy{Name: "from-" + n.id, Limits: []api.Limit{{Rate: 100, Per: api.Duration(time.Second)}}}
	call := func(to *node, method, path string, body any) {
		if err := (send.HTTP{Client: hc, Addr: to.http(), Timeout: 2 * failureTime}).Call(c.t.Context(), method, path, body, nil); err != nil {
			c.t.Errorf("%s %s at %s: %v", method, path, to.id, err)
		}
	}
	call(n, "PUT", "/v1/policies/"+doc.Name, map[string]any{"limits": doc.Limits})
	time.Sleep(1500 * time.Millisecond) // the change doesn't wait for a node that n doesn't hear
	for _, each := range c.nodes {
		call(each, "POST", "/v1/take", api.TakeRequest{Policy: doc.Name, Key: "k"})
	}
}

func TestNoTakeFailsWhenALinkOfTheLeaderBreaks(t *testing.T) {
	for name, begin := range map[string]func(c scene, leader, follower *node) (mend func()){
		"both ways":       func(c scene, a, b *node) func() { return c.separate([]string{a.id}, []string{b.id}) },
		"from the leader": func(c scene, a, b *node) func() { return c.cut([]string{a.id}, []string{b.id}) },
		"its raft port":   func(c scene, a, _ *node) func() { return c.closePort(a) },
	} {
		t.Run(name, func(t *testing.T) {
			setup{nodes: 3, configure: withDefaultSnapshots}.run(t, func(t *testing.T, c scene) {
				leader := c.leaderOf(1)
				follower := pick(c.w.rng, without(c.nodes, leader))
				takers, elections := c.takersAtEachNode("HTTP"), electionsOf(c.nodes)
				l := c.startLoad(takers...)
				defer l.stop()
				time.Sleep(upTo(c.w.rng, time.Second))
				mend := begin(c, leader, follower)
				time.Sleep(5 * time.Second)
				for _, n := range c.nodes {
					c.changePolicyAt(n)
					problems := strings.Join(health.Problems(new(n.proc.srv.Cluster())), "\n")
					testutil.Contains(t, "the problems at "+n.id, problems, "can't connect to", leader.id, "will stop if it loses another node")
					testutil.Equal(t, "a restart is advised: "+problems, strings.Contains(strings.ToLower(problems), "restart"), false)
				}

				if name == "both ways" {
					third := without(c.nodes, leader, follower)[0].proc.srv.Node()
					testutil.Contains(t, "a drain of the third node", fmt.Sprint(third.Drain(t.Context())), "broken link")
					_, err := third.Transfer(t.Context(), 1, leader.id)
					testutil.Contains(t, "a transfer back", fmt.Sprint(err), "broken link")
				}

				terms := c.terms()
				for range 4 {
					mend()
					time.Sleep(3 * time.Second)
					mend = begin(c, leader, follower)
					time.Sleep(3 * time.Second)
				}
				testutil.Equal(t, "the terms after the link has flapped", c.terms(), terms)
				mend()
				c.await("the shard has its first leader again", func() bool { return leader.group(1).Serving() })
				l.stop()
				testutil.Equal(t, "elections", electionsOf(c.nodes), elections)
				for _, tk := range takers {
					c.checkTakes(tk, 1400*time.Millisecond)
				}
			})
		})
	}
}

// One node keeps its links to all others. Any other link may break, one port may close, and one node may restart.
func TestIfOneNodeReachesAllEveryTakeSucceeds(t *testing.T) {
	seeds := uint64(6)
	if testutil.Soaking() {
		seeds = 100
	}
	for seed := range seeds {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			setup{nodes: []int{3, 3, 5}[seed%3], seed: seed, configure: withDefaultSnapshots}.run(t, func(t *testing.T, c scene) {
				rng := c.w.rng
				others := without(c.nodes, pick(rng, c.nodes))
				eachLink(ids(others), ids(others), func(from, to string) {
					if rng.IntN(2) == 0 {
						c.cut([]string{from}, []string{to})
					}
				})
				if rng.IntN(2) == 0 {
					c.closePort(pick(rng, others))
				}
				time.Sleep(upTo(rng, 4*time.Second))
				if rng.IntN(4) > 0 {
					start := c.down(pick(rng, c.nodes), false)
					time.Sleep(upTo(rng, 4*time.Second))
					start()
				}
				time.Sleep(electionTime)

				terms, takers := c.terms(), c.takersAtEachNode("HTTP")
				l := c.startLoad(takers...)
				defer l.stop()
				c.changePolicyAt(pick(rng, c.nodes))
				time.Sleep(5 * time.Second)
				l.stop()
				testutil.Equal(t, "the terms", c.terms(), terms)
				for _, tk := range takers {
					c.checkTakes(tk, time.Second)
				}
			})
		})
	}
}

func TestANodeThatIsLowOnSpaceLetsAnotherReplaceTheLeader(t *testing.T) {
	for i := range 2 {
		setup{nodes: 3, configure: withDefaultSnapshots}.run(t, func(t *testing.T, c scene) {
			leader := c.leaderOf(1)
			low := without(c.nodes, leader)[i]
			low.disk.leaveFree(diskspace.Reserve(diskSize) * 3 / 4)
			time.Sleep(3 * time.Second)
			testutil.Equal(t, "it is low", low.proc.srv.Node().DiskLow(), true)
			takers := []*taker{c.overHTTP("at the node that is low", low), c.overHTTP("at the third", without(c.nodes, leader, low)[0])}
			l := c.startLoad(takers...)
			defer l.stop()
			wake := c.pause(leader)
			l.busyFor(700 * time.Millisecond)
			wake()
			time.Sleep(3 * time.Second)
			l.stop()
			for _, tk := range takers {
				c.checkTakes(tk, time.Second)
			}
		})
	}
}

func TestANodeWithASlowDiskLeadsNothing(t *testing.T) {
	setup{nodes: 3, configure: withDefaultSnapshots}.run(t, func(t *testing.T, c scene) {
		slow := c.leaderOf(0)
		slow.disk.change(func(d *drive) { d.slow = 400 * time.Millisecond })
		l := c.startLoad(c.overHTTP("HTTP", pick(c.w.rng, c.nodes)))
		time.Sleep(2 * time.Second)
		l.stop()
		for second := range 60 {
			if slices.ContainsFunc([]uint32{0, 1}, func(id uint32) bool { return slow.group(id).Replica.IsLeader() }) {
				t.Fatalf("it leads a group after %d idle seconds", second)
			}
			time.Sleep(time.Second)
		}
		slow.disk.change(func(d *drive) { d.slow = 0 })
		c.await("it leads the catalog again", func() bool { return slow.group(0).Serving() })
	})
}
