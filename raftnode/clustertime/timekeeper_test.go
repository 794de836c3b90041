package clustertime

import (
	"math/rand/v2"
	"testing"
	"time"

	"github.com/rlstore/rlstore/internal/test/testutil"
)

func TestANewLeaderContinuesTheTime(t *testing.T) {
	clock := new(fakeClock)
	k := NewTimekeeper(NewSteadyClock(clock.read))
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
	k.RecordArrival()
	sleep()
	sleep()
	want(k.Estimate(last), 102)
	k.BecomeLeader(last)
	want(k.Now(), 102)
	sleep()
	k.RecordArrival() // an entry of its own
	want(k.Now(), 103)

	k = NewTimekeeper(NewSteadyClock(clock.read)) // a restart
	k.RecordAge(last, uint64(40*time.Second), k.steady.Now())
	k.RecordAge(last-1, uint64(50*time.Second), k.steady.Now()) // from a deposed leader
	sleep()
	want(k.Estimate(last), 141)
	k.BecomeLeader(last)
	want(k.Now(), 141)
	k.RecordArrival()
	want(k.Estimate(2*last), 200)
}

// simNode is a node whose clock jumps, and whose process is sometimes paused.
type simNode struct {
	clock      fakeClock
	time       *Timekeeper
	paused     bool // nobody reads its clock
	timestamps int  // how many of the log's timestamps it has
}

func (n *simNode) restart() { n.time = NewTimekeeper(NewSteadyClock(n.clock.read)) }

// pass lets real time pass. The clock follows it, and sometimes jumps.
func (n *simNode) pass(rng *rand.Rand, d time.Duration) {
	n.clock.advance(d)
	switch jump := time.Duration(rng.Int64N(int64(time.Hour))); rng.IntN(80) {
	case 0:
		n.clock.advance(-jump)
	case 1:
		if !n.paused { // between two readings, jumps in both directions could add up to a short step
			n.clock.advance(jump + 2*time.Second)
		}
	}
	if !n.paused {
		n.time.steady.Now()
	}
}

func TestClusterTimeIsNeverFasterThanRealTimeAndNeverGoesBack(t *testing.T) {
	rng := rand.New(rand.NewPCG(testutil.Seed(t), 0))
	nodes := []*simNode{{}, {}, {}}
	for _, n := range nodes {
		n.restart()
	}
	type entry struct{ timestamp, realTime time.Duration }
	log, now, leader := []entry{{}}, time.Duration(0), nodes[0]
	leader.time.BecomeLeader(0)
	leader.timestamps = 1
	for range 100_000 {
		switch n := nodes[rng.IntN(len(nodes))]; {
		case rng.IntN(2) == 0:
			d := time.Duration(rng.Int64N(int64(150 * time.Millisecond)))
			now += d
			for _, n := range nodes {
				n.pass(rng, d)
			}
		case rng.IntN(20) == 0:
			n.paused = !n.paused
		case n.paused:
		case n == leader:
			last, next := log[len(log)-1], entry{time.Duration(n.time.Now()), now}
			if grown := next.timestamp - last.timestamp; grown < 0 || grown > now-last.realTime {
				t.Fatalf("cluster time grew by %v in %v", grown, now-last.realTime)
			}
			log, n.timestamps = append(log, next), len(log)+1
			n.time.RecordArrival()
		case rng.IntN(10) == 0:
			n.restart()
		case rng.IntN(10) == 0 && !leader.paused:
			last := uint64(log[len(log)-1].timestamp)
			n.time.RecordAge(last, leader.time.Now()-last, n.time.steady.Now())
		case n.timestamps < len(log) && rng.IntN(2) == 0:
			n.timestamps += 1 + rng.IntN(len(log)-n.timestamps)
			n.time.RecordArrival()
		case n.timestamps > 0 && rng.IntN(4) == 0: // it is elected, and the entries that it lacks were not committed
			log, leader = log[:n.timestamps], n
			for _, other := range nodes {
				other.timestamps = min(other.timestamps, len(log))
			}
			n.time.BecomeLeader(uint64(log[len(log)-1].timestamp))
		}
	}
}
