package fsm

import (
	"testing"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/policy"
)

func TestAResetRemovesLeases(t *testing.T) {
	r := newRig(t)
	s := testSet("p", 1, 1, maxPer, 10)
	checkResult(t, "lease", r.applyOp(0, s, lease("k", 1, 6, 6, 60_000)), "leased 4 of 6")
	checkResult(t, "reset", r.applyOp(0, s, api.Op{Kind: api.Reset, Key: "k"}), "reset")
	checkResult(t, "peek", r.applyOp(0, s, peek("k")), "state 10")
	checkResult(t, "settle", r.applyOp(0, s, settle("k", 1, 1)), "error not-found")
	if st := r.m.Stats(); st.Leases != 0 || st.Leased != 0 {
		t.Errorf("got %d leases with %d tokens, want none", st.Leases, st.Leased)
	}
}

// An attacker can compute a reservation and a lease with equal fingerprints.
func TestALeaseIsNotARetryOfAReservation(t *testing.T) {
	r := newRig(t)
	s := testSet("p", 1, 1, maxPer, 10)
	r.applyOp(0, s, reserve("k", 1, 1, 60_000))
	r.applyOp(0, s, settle("k", 1, 1))
	for _, set := range r.m.sets.byBytes {
		r.m.holds.settled.get(0).fingerprint = fingerprint(&api.Op{Kind: api.Lease}, set, api.Hash("k"))
	}
	checkResult(t, "lease", r.applyOp(0, s, lease("k", 1, 1, 1, 60_000)), "error request-id-reused")
}

func TestLeasesOfOneBucketAreBounded(t *testing.T) {
	r := newRig(t)
	s := testSet("p", 1, 1, maxPer, maxBurst)
	var b api.Batch
	for i := range maxLeases {
		b.Add(api.Op{Kind: api.Lease, Key: "k", Cost: 1, Hold: &api.Hold{ID: api.NewHoldID("k", [14]byte{1: byte(i), 2: byte(i >> 8)}), TTL: 1000, Need: 1}})
	}
	r.applyBatch(0, &b, s)
	if res := r.applyOp(0, s, lease("k", 1, 1, 1, 1000)); res.Code != api.Overloaded {
		t.Errorf("one lease too many: got %+v, want %s", res, api.Overloaded)
	}
	if res := r.applyOp(second, s, lease("k", 1, 1, 1, 1000)); res.Status != api.StatusLeased {
		t.Errorf("after the leases expired: got %+v, want a lease", res)
	}
	r.restart()
}

func TestLeasedTokensCountInANewLimit(t *testing.T) {
	r := newRig(t)
	s := testSet("p", 1, 1, maxPer, 100)
	checkResult(t, "lease", r.applyOp(0, s, lease("k", 1, 50, 1, 60_000)), "leased 50 of 50")
	more := policy.NewSet(api.SetInfo{Policy: "p", Revision: 2, Limits: []api.LimitInfo{
		{Name: "a", Rate: 1, Per: maxPer, Burst: 100}, {Name: "b", Rate: 1, Per: maxPer, Burst: 55},
		{Name: "c", Algorithm: api.SlidingWindow, Rate: 80, Per: maxPer, Burst: 80}, {Name: "d", Algorithm: api.FixedWindow, Rate: 60, Per: maxPer, Burst: 60},
	}})
	checkResult(t, "too much", r.applyOp(0, more, take("k", 6)), "denied 50 5 30 10")
	checkResult(t, "take", r.applyOp(0, more, take("k", 1)), "allowed 49 4 29 9")
	checkResult(t, "settle", r.applyOp(0, more, settle("k", 1, 15)), "settled 15-35+0")
	checkResult(t, "peek", r.applyOp(0, more, peek("k")), "state 84 39 64 44")
	less := testSet("p", 3, 1, maxPer, 10)
	checkResult(t, "less", r.applyOp(0, less, lease("k", 2, 50, 1, 60_000)), "denied 0")
}
