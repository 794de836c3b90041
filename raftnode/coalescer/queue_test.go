package coalescer

import (
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

func TestCallersTakeTurns(t *testing.T) {
	seed := testutil.Seed(t)
	r := rand.New(rand.NewPCG(seed, 0))
	q := newQueue()
	const large = 10_000
	waiting := map[uint64][]Proposal{} // in order
	add := func(caller uint64, bytes int) {
		p := proposalOfSize(caller, bytes)
		if !q.push(p) {
			t.Fatal("the queue is full")
		}
		waiting[caller] = append(waiting[caller], p)
	}
	for range 500 {
		add(0, large)
	}
	got := map[uint64]int{}
	for len(q.waiting) > 400 {
		for caller := range uint64(3) { // the others always have something to send
			if caller > 0 && len(waiting[caller]) < 2 {
				add(caller, r.IntN(large))
			}
		}
		p := q.waiting[0].Proposal
		q.pop()
		caller := p.Batch().CallerID
		if waiting[caller][0] != p {
			t.Fatalf("proposals of caller %d are out of order", caller)
		}
		waiting[caller] = waiting[caller][1:]
		got[caller] += proposalBytes + len(p.Batch().Ops)
		for other := range uint64(3) {
			if ahead := got[caller] - got[other]; ahead > 3*(large+proposalBytes) {
				t.Fatalf("caller %d is %d bytes ahead of caller %d", caller, ahead, other)
			}
		}
	}
	for len(q.waiting) > 0 {
		q.pop()
	}
	if q.bytes != 0 || q.memory.Used() != 0 || len(q.lastPosition) != 0 {
		t.Errorf("an empty queue has %d bytes, uses %d, and knows %d callers",
			q.bytes, q.memory.Used(), len(q.lastPosition))
	}
}

func TestLimitsCountTowardsACallersTurn(t *testing.T) {
	q := newQueue()
	manyLimits, moreOps := proposalOfSize(1, 10), proposalOfSize(2, 1000)
	manyLimits.sets = slices.Repeat([]*policy.Set{policy.Unknown("p")}, 1000)
	q.push(manyLimits)
	q.push(moreOps)
	if q.waiting[0].Proposal != moreOps {
		t.Error("the proposal with 1,000 sets of limits is first, although it writes more to the log")
	}
}
