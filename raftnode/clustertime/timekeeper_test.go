package clustertime

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/rlstore/rlstore/internal/testutil"
)

func TestANewLeaderContinuesTheTime(t *testing.T) {
	clock := new(fakeClock)
	k := NewTimekeeper(NewSteady(clock.read))
	sleep := func() {
		clock.advance(time.Second)
		k.steady.Now()
	}
	want := func(got uint64, seconds int) {
		t.Helper()
		if want := time.Duration(seconds) * time.Second; time.Duration(got) != want {
			t.Errorf("cluster time is %v, want %v", time.Duration(got), want)
		}
	}
	const last = uint64(100 * time.Second)
	sleep()
	want(k.Estimate(last), 101) // the entry was on disk when the node started
	k.Arrived()
	sleep()
	sleep()
	want(k.Estimate(last), 102)
	k.Lead(last)
	want(k.Now(), 102)
	sleep()
	k.Arrived() // an entry of its own
	want(k.Now(), 103)
}

// simEntry is an entry of a simulated log.
type simEntry struct {
	term, stamp uint64
	stamped     int64 // the real time of the stamp, ns
}

type simNode struct {
	clock  *fakeClock
	steady *Steady
	time   *Timekeeper
	log    []simEntry // log[i] has index i+1
	asleep bool       // nobody reads its clock
}

func (n *simNode) boot() {
	n.steady = NewSteady(n.clock.read)
	n.time = NewTimekeeper(n.steady)
}

// simCluster has one leader whose entries are committed. A former leader may still stamp
// entries that never leave its log.
type simCluster struct {
	t         *testing.T
	rng       *rand.Rand
	now       int64 // real time, ns
	nodes     []*simNode
	leader    int
	term      uint64
	committed int
}

// pass lets real time pass. The clocks follow it, and sometimes jump.
func (c *simCluster) pass(d time.Duration) {
	for d > 0 {
		step := min(d, time.Duration(1+c.rng.Int64N(int64(150*time.Millisecond))))
		d -= step
		c.now += int64(step)
		for _, n := range c.nodes {
			n.clock.advance(step)
			if c.rng.IntN(40) == 0 {
				jump := time.Duration(c.rng.Int64N(int64(time.Hour)))
				if n.asleep || c.rng.IntN(2) == 0 {
					// A sleeping node's clock only jumps back. Jumps in both directions between two
					// readings could add up to a short step.
					n.clock.advance(-jump)
				} else {
					n.clock.advance(jump + 2*time.Second)
				}
			}
			if !n.asleep {
				n.steady.Now()
			}
		}
	}
}

func (c *simCluster) stamp(i int) {
	n := c.nodes[i]
	e := simEntry{term: c.term, stamp: n.time.Now(), stamped: c.now}
	if i != c.leader {
		e.term = 0 // never replicated
	}
	n.log = append(n.log, e)
	n.time.Arrived()
}

// replicate brings node i's log in line with the leader's, up to upTo.
func (c *simCluster) replicate(i, upTo int) {
	n, lead := c.nodes[i], c.nodes[c.leader].log
	if i == c.leader || upTo < c.committed && len(n.log) > upTo {
		return
	}
	same := 0
	for same < len(n.log) && same < upTo && n.log[same] == lead[same] {
		same++
	}
	if same < len(n.log) && same < upTo {
		n.log = n.log[:same]
	}
	if len(n.log) < upTo {
		n.log = append(n.log, lead[len(n.log):upTo]...)
		n.time.Arrived()
	}
}

// prefix returns how much of the leader's log node i has.
func (c *simCluster) prefix(i int) int {
	n, lead := c.nodes[i].log, c.nodes[c.leader].log
	same := 0
	for same < len(n) && same < len(lead) && n[same] == lead[same] {
		same++
	}
	return same
}

// commit commits the entries that a majority has, and checks their stamps against real time.
func (c *simCluster) commit() {
	have := make([]int, 0, len(c.nodes))
	for i := range c.nodes {
		have = append(have, c.prefix(i))
	}
	for want := c.nodes[c.leader].log; c.committed < len(want); c.committed++ {
		holders := 0
		for _, h := range have {
			if h > c.committed {
				holders++
			}
		}
		if holders <= len(c.nodes)/2 {
			return
		}
		if c.committed > 0 {
			a, b := want[c.committed-1], want[c.committed]
			if b.stamp < a.stamp {
				c.t.Fatalf("entry %d is stamped %d, the one before it %d", c.committed+1, b.stamp, a.stamp)
			}
			if got, passed := b.stamp-a.stamp, b.stamped-a.stamped; got > uint64(passed) {
				c.t.Fatalf("between entries %d and %d cluster time grew by %v in %v",
					c.committed, c.committed+1, time.Duration(got), time.Duration(passed))
			}
		}
	}
}

// elect makes node i the leader, if a majority would vote for it.
func (c *simCluster) elect(i int) {
	n := c.nodes[i]
	if i == c.leader || c.prefix(i) < c.committed || n.asleep {
		return
	}
	n.log = n.log[:c.prefix(i)] // without entries that only this node has
	c.leader = i
	c.term++
	var last uint64
	if len(n.log) > 0 {
		last = n.log[len(n.log)-1].stamp
	}
	n.time.Lead(last)
	if now := n.time.Now(); now < last {
		c.t.Fatalf("a new leader begins at %d, before the last stamp %d", now, last)
	}
}

func TestClusterTimeIsNeverFasterThanRealTimeAndNeverGoesBack(t *testing.T) {
	seed := testutil.Seed(t)
	for round := range uint64(300) {
		t.Run(fmt.Sprintf("seed=%d,%d", seed, round), func(t *testing.T) { simulate(t, rand.New(rand.NewPCG(seed, round))) })
		if t.Failed() {
			return
		}
	}
}

func simulate(t *testing.T, rng *rand.Rand) {
	c := &simCluster{t: t, rng: rng, term: 1}
	for range 3 + 2*rng.IntN(2) {
		n := &simNode{clock: new(fakeClock)}
		n.clock.advance(time.Duration(rng.Int64N(int64(time.Hour))))
		n.boot()
		c.nodes = append(c.nodes, n)
	}
	c.nodes[0].time.Lead(0)
	for range 400 {
		i := rng.IntN(len(c.nodes))
		switch rng.IntN(12) {
		case 0, 1, 2, 3:
			if !c.nodes[c.leader].asleep {
				c.stamp(c.leader)
			}
		case 4, 5, 6, 7:
			c.replicate(i, rng.IntN(len(c.nodes[c.leader].log)+1))
			c.commit()
		case 8:
			c.pass(time.Duration(rng.Int64N(int64(3 * time.Second))))
		case 9:
			c.elect(i)
		case 10:
			if i != c.leader && rng.IntN(3) == 0 {
				c.nodes[i].boot() // its log is on disk
			} else if i != c.leader {
				c.stamp(i) // it still believes that it leads
			}
		case 11:
			c.nodes[i].asleep = !c.nodes[i].asleep
		}
		if rng.IntN(3) == 0 {
			c.pass(time.Duration(rng.Int64N(int64(50 * time.Millisecond))))
		}
	}
}

func TestClusterTimeKeepsUpWithRealTime(t *testing.T) {
	clocks := [2]*fakeClock{new(fakeClock), new(fakeClock)}
	var keepers [2]*Timekeeper
	for i, c := range clocks {
		keepers[i] = NewTimekeeper(NewSteady(c.read))
	}
	pass := func(d time.Duration) {
		for i, c := range clocks {
			c.advance(d)
			keepers[i].steady.Now()
		}
	}
	keepers[0].Lead(0)
	var last uint64
	for index := range uint64(100) {
		leader, other := keepers[index/10%2], keepers[1-index/10%2]
		if index%10 == 0 {
			leader.Lead(last)
		}
		pass(500 * time.Millisecond)
		last = leader.Now()
		leader.Arrived()
		pass(10 * time.Millisecond) // on the way
		other.Arrived()
	}
	passed := 100 * 510 * time.Millisecond
	if got := time.Duration(last); got < passed-15*10*time.Millisecond || got > passed {
		t.Errorf("cluster time is %v after %v and 10 changes of leader", got, passed)
	}
}
