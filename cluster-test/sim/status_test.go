//go:build check

package sim

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/internal/util/poll"
	"github.com/rlstore/rlstore/observe/health"
	"github.com/rlstore/rlstore/raftnode/peers"
)

// Amounts of free disk space. A node's reserve is 512 MiB.
const plenty, justEnough, low, full = 100 << 30, 520 << 20, 400 << 20, 100 << 20

func TestShardsLeaveAFullDiskAndReturnWhenThereIsRoom(t *testing.T) {
	setup{nodes: 4, factor: "3"}.run(t, func(t *testing.T, c scene) {
		n1, n2 := c.nodes[0], c.nodes[1]
		c.splitInto(4)
		testutil.Must(t, c.waitReady(c.nemesis))
		holds := func() int { return len(health.ShardsHeldBy(&n1.status().Cluster, n2.id)) }

		n2.disk.leaveFree(full)
		c.await("n2 has deleted its shards", func() bool { return holds() == 0 && len(n2.disk.groups()) == 1 })
		// That has freed more than twice the reserve, but the shards would fill the disk again.
		if poll.Within(t.Context(), 6*time.Second, 100*time.Millisecond, func() bool { return len(n2.disk.groups()) > 1 }) {
			t.Fatal("the shards have come back")
		}
		testutil.Must(t, n2.terminate())
		c.begin(n2)
		if poll.Within(t.Context(), 6*time.Second, 100*time.Millisecond, func() bool { return len(n2.disk.groups()) > 1 }) {
			t.Fatal("the shards have come back after a restart")
		}
		testutil.Contains(t, "the warnings", fmt.Sprint(n1.status().Warnings()), "n2: its disk was almost full")
		testutil.Equal(t, "spare nodes", n1.status().SpareNodes, 1)
		c.survive(c.nodes[2])

		n2.disk.leaveFree(plenty)
		c.await("n2 has its share again", func() bool { return holds() >= 3 })
	})
}

func TestANodeWithoutDiskSpaceGetsNoVote(t *testing.T) {
	setup{nodes: 3}.run(t, func(t *testing.T, c scene) {
		n4 := c.addNode(0, []string{c.nodes[0].raft()})
		n4.disk.leaveFree(low + 2*groupSize)
		c.begin(n4)
		votes := func() bool { return health.ShardsHeldBy(&c.nodes[0].status().Cluster, n4.id) != nil }
		if poll.Within(t.Context(), 8*time.Second, 100*time.Millisecond, votes) {
			t.Fatal("n4 has got a vote")
		}
		n4.disk.leaveFree(justEnough)
		c.await("n4 votes", votes)
	})
}

func TestANodeThatCantKnowNeverAdvisesRecovery(t *testing.T) {
	for _, factor := range []string{"", "3"} {
		t.Run("factor "+factor, func(t *testing.T) {
			setup{nodes: 5, factor: factor}.run(t, func(t *testing.T, c scene) {
				watch := func(n *node, want string) {
					t.Helper()
					var problems string
					poll.Within(t.Context(), peers.ReachableFor, 10*time.Millisecond, func() bool {
						problems = strings.Join(n.status().Problems, "\n")
						return strings.Contains(problems, "rlstore recover")
					})
					if !strings.Contains(problems, want) || strings.Contains(problems, "rlstore recover") {
						t.Errorf("%s says %q, want %q and no recovery", n.id, problems, want)
					}
				}
				wiped, removed := c.nodes[1], c.nodes[2]
				c.down(wiped, false)
				c.wipe(wiped)
				c.begin(wiped)
				watch(wiped, "run 'rlstore cluster replace n2'")

				_, err := c.op.cl.ReplaceMember(t.Context(), wiped.id)
				testutil.Must(t, err)
				c.voters.excuse(removed)
				c.await("n3 is removed", func() bool { c.remove(removed, 20*time.Second); return removed.removed })
				watch(removed, "n3 was removed")
			})
		})
	}
}

// wipe gives a stopped node an empty disk.
func (c scene) wipe(n *node) {
	c.logf("the machine of %s is lost", n.id)
	n.disk, n.expect = newDisk(c.source(ofDisks)), 0
	c.voters.excuse(n)
}

// RLSTORE_SIM_CLUSTERS is the number of random clusters.
func TestWhatStatusPromisesIsTrue(t *testing.T) {
	clusters, err := strconv.ParseUint(cmp.Or(os.Getenv("RLSTORE_SIM_CLUSTERS"), "3"), 10, 64)
	testutil.Must(t, err)
	for i := range clusters {
		t.Run(fmt.Sprint(i), func(t *testing.T) {
			rng := rand.New(rand.NewPCG(testutil.Seed(t)+i, 1))
			s := setup{
				seed: i, nodes: 4 + rng.IntN(2), zones: pick(rng, []int{0, 3, 3, 5}),
				factor: pick(rng, []string{"3", "3", "3", "5", api.ReplicateToAll}),
			}
			s.run(t, func(_ *testing.T, c scene) {
				for range 3 {
					c.harm()
					c.grow()
					c.watchMoves(upTo(c.world.rng, 4*time.Second))
					c.mayCancel()
					c.testPromise()
				}
				c.followAdvice()
				c.testPromise()
			})
		})
	}
}

func (n *node) status() *health.Report { return health.Assess(new(n.proc.srv.Cluster())) }

func (c scene) named(id string) *node { return c.nodes[slices.Index(ids(c.nodes), id)] }

// running returns the running nodes that stay.
func (c scene) running() []*node {
	return slices.DeleteFunc(c.members(), func(n *node) bool { return !n.running() })
}

// harm may change a node's disk space, or stop it. It returns when the others have had time to notice.
func (c scene) harm() {
	victim := pick(c.world.rng, c.running())
	switch c.world.rng.IntN(6) {
	case 0:
		return
	case 1:
		if len(c.running()) == len(c.members()) {
			c.down(victim, c.world.rng.IntN(2) == 0)
		}
	default:
		free := pick(c.world.rng, []uint64{justEnough, low, full, full})
		c.logf("the disk of %s has %d MiB left", victim.id, free>>20)
		victim.disk.leaveFree(free)
	}
	time.Sleep(peers.ReachableFor)
}

// grow may begin a split, moves or a removal, and doesn't wait for them.
func (c scene) grow() {
	switch c.world.rng.IntN(4) {
	case 0:
		_ = c.request("POST", "/v1/cluster/split?force=true", api.SplitRequest{To: 2 + c.world.rng.IntN(2)})
	case 1:
		c.newNode()
	case 2:
		c.changeFactor()
	case 3:
		if c.hasFactor && c.leaving() == nil {
			c.removeNode()
		}
	}
}

// mayCancel may drop the splits that have not begun, or a removal.
func (c scene) mayCancel() {
	work := pick(c.world.rng, []string{"", api.WorkSplit, api.WorkRemoval})
	if work == "" {
		return
	}
	res, err := c.op.cl.CancelWork(c.t.Context(), api.CancelRequest{Work: work})
	c.logf("cancel %s: %+v, %v", work, res, err)
	for _, id := range res.Staying {
		c.named(id).gone = false
	}
}

// watchMoves fails if a node says that nothing is moving, but lists members that can't be final.
func (c scene) watchMoves(d time.Duration) {
	poll.Within(c.t.Context(), d, 5*time.Millisecond, func() bool {
		r := pick(c.world.rng, c.running()).status()
		for _, s := range r.Shards {
			isFinal := len(s.Members) > 0 && s.MovingTo == nil && s.MovingFrom == nil
			if factor, err := strconv.Atoi(r.ReplicationFactor); err == nil && s.ID != 0 {
				isFinal = isFinal && len(s.Members) <= factor
			}
			if !r.Moving && !isFinal {
				c.t.Fatalf("%s says that nothing is moving, but lists %+v", r.NodeID, s)
			}
		}
		return false
	})
}

// testPromise loses as many nodes or zones as a random node says that the cluster can.
func (c scene) testPromise() {
	r := pick(c.world.rng, c.running()).status()
	c.logf("%s says that the cluster is %s, and can lose %d nodes or %d zones", r.NodeID, r.Status, r.SpareNodes, r.SpareZones)
	victims := c.running()
	c.world.rng.Shuffle(len(victims), func(i, j int) { victims[i], victims[j] = victims[j], victims[i] })
	if r.SpareZones == 0 || c.world.rng.IntN(3) == 0 {
		victims = victims[:r.SpareNodes]
	} else {
		var zones []string
		for _, n := range victims {
			if len(zones) < r.SpareZones && !slices.Contains(zones, n.zone) {
				zones = append(zones, n.zone)
			}
		}
		victims = slices.DeleteFunc(victims, func(n *node) bool { return !slices.Contains(zones, n.zone) })
	}
	if len(victims) == 0 {
		return
	}
	for _, n := range r.Nodes { // a disk that fills up only now would be one more failure
		if n.Reachable && n.Problem == "" {
			c.named(n.ID).disk.leaveFree(plenty)
		}
	}
	c.survive(victims...)
}

// survive fails unless all keys get answers while these nodes are down, and the catalog takes a change.
func (c scene) survive(victims ...*node) {
	for _, n := range victims {
		c.down(n, c.world.rng.IntN(2) == 0)
	}
	var err error
	serves := func() bool {
		// A change can wait 2 s for a node with a full disk.
		through := c.op.node(pick(c.world.rng, c.running()).http(), 5*time.Second)
		err = through.Call(c.t.Context(), "PUT", "/v1/cluster/settings", map[string]string{"bucket_memory": "1GiB"}, nil)
		for i := 0; err == nil && i < 20; i++ {
			err = through.Call(c.t.Context(), "POST", "/v1/take", api.TakeRequest{Policy: "api", Key: fmt.Sprint(i)}, nil)
		}
		return err == nil
	}
	if !poll.Within(c.t.Context(), electionTime, 200*time.Millisecond, serves) {
		c.t.Fatalf("the cluster doesn't serve without %v: %v", ids(victims), err)
	}
	for _, n := range victims {
		c.begin(n)
	}
	time.Sleep(peers.ReachableFor)
}

// remedies has what an operator does about a sentence of status. The first group is a node.
var remedies = []struct {
	advice *regexp.Regexp
	follow func(c scene, n *node, match []string)
}{
	{regexp.MustCompile(`^(n\d) needs attention: .* Free at least (\d+) MiB`), func(_ scene, n *node, match []string) {
		mib, _ := strconv.ParseUint(match[2], 10, 64)
		n.disk.change(func(d *drive) { d.used -= mib << 20 })
	}},
	{regexp.MustCompile(`(n\d) (?:is|are) not responding.*[Rr]estart`), func(c scene, n *node, _ []string) {
		if c.world.rng.IntN(2) == 0 && pick(c.world.rng, c.running()).status().Status == "degraded" && !n.running() {
			c.wipe(n)
		}
		c.begin(n)
	}},
	{regexp.MustCompile(`^(n\d) restarted without any data.*'rlstore cluster replace`), func(c scene, n *node, _ []string) {
		ctx, cancel := context.WithTimeout(c.t.Context(), 5*time.Second)
		defer cancel()
		_, err := c.op.cl.ReplaceMember(ctx, n.id)
		c.logf("replace %s: %v", n.id, err)
	}},
}

// followAdvice does only what status says, and fails unless the cluster becomes healthy and comes to rest.
func (c scene) followAdvice() {
	var r *health.Report
	isWell := func(n *node) bool { r = n.status(); return r.Healthy && !r.Moving }
	if !poll.Within(c.t.Context(), 90*time.Second, peers.ReachableFor, func() bool {
		problems := pick(c.world.rng, c.running()).status().Problems
		c.logf("status says %q", problems)
		for _, problem := range problems {
			for _, remedy := range remedies {
				if match := remedy.advice.FindStringSubmatch(problem); match != nil {
					remedy.follow(c, c.named(match[1]), match)
				}
			}
		}
		return !slices.ContainsFunc(c.running(), func(n *node) bool { return !isWell(n) })
	}) {
		c.t.Fatalf("%s still says: %s\nIn progress: %q", r.NodeID, strings.Join(r.Problems, "\n"), r.Moves())
	}
}
