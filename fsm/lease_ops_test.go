package fsm

import (
	"testing"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/policy"
)

func lease(key string, n byte, want, need, ttlMS int64) api.Op {
	return api.Op{Kind: api.Lease, Key: key, Cost: want, Hold: &api.Hold{ID: holdID(key, n), TTL: ttlMS, Need: need}}
}

func limitSet(limits ...api.LimitInfo) *policy.Set {
	return policy.NewSet(api.SetInfo{Policy: "p", Revision: 1, Limits: limits})
}

var peek = api.Op{Kind: api.Peek, Key: "k"}

func TestAResetRemovesLeases(t *testing.T) {
	r := newRig(t)
	s := testSet("p", 1, 1, maxPer, 10)
	want(t, "lease", r.one(0, s, lease("k", 1, 6, 6, 60_000)), "leased 4 of 6")
	want(t, "reset", r.one(0, s, api.Op{Kind: api.Reset, Key: "k"}), "reset")
	want(t, "all is there", r.one(0, s, peek), "state 10")
	want(t, "settle", r.one(0, s, onHold(api.Settle, "k", 1, 1)), "error not-found")
	if st := r.m.Stats(); st.Leases != 0 || st.Leased != 0 {
		t.Errorf("%+v", st)
	}
}

// An attacker can compute a reservation and a lease with equal fingerprints.
func TestALeaseIsNoRepetitionOfAReservation(t *testing.T) {
	r := newRig(t)
	s := testSet("p", 1, 1, maxPer, 10)
	r.one(0, s, reserve("k", 1, 1, 60_000))
	r.one(0, s, onHold(api.Settle, "k", 1, 1))
	for _, set := range r.m.sets.byBytes {
		r.m.holds.settled.get(0).fingerprint = fingerprint(&api.Op{Kind: api.Lease}, set, api.Hash("k"))
	}
	want(t, "lease", r.one(0, s, lease("k", 1, 1, 1, 60_000)), "error request-id-reused")
}

func TestLeasesOfOneBucketAreBounded(t *testing.T) {
	r := newRig(t)
	s := testSet("p", 1, 1, maxPer, maxBurst)
	var b api.Batch
	for i := range maxLeases {
		b.Add(api.Op{Kind: api.Lease, Key: "k", Cost: 1, Hold: &api.Hold{ID: api.NewHoldID("k", [14]byte{1: byte(i), 2: byte(i >> 8)}), TTL: 1000, Need: 1}})
	}
	r.do(0, &b, s)
	if one := r.one(0, s, lease("k", 1, 1, 1, 1000)); one.Code != api.Overloaded {
		t.Errorf("%+v", one)
	}
	if one := r.one(second, s, lease("k", 1, 1, 1, 1000)); one.Status != api.StatusLeased {
		t.Errorf("after they have expired: %+v", one)
	}
	restart(t, r)
}

func TestLeasedTokensCountInANewLimit(t *testing.T) {
	r := newRig(t)
	s := testSet("p", 1, 1, maxPer, 100)
	want(t, "lease", r.one(0, s, lease("k", 1, 50, 1, 60_000)), "leased 50 of 50")
	more := policy.NewSet(api.SetInfo{Policy: "p", Revision: 2, Limits: []api.LimitInfo{
		{Name: "a", Rate: 1, Per: maxPer, Burst: 100}, {Name: "b", Rate: 1, Per: maxPer, Burst: 55},
		{Name: "c", Algorithm: api.SlidingWindow, Rate: 80, Per: maxPer, Burst: 80}, {Name: "d", Algorithm: api.FixedWindow, Rate: 60, Per: maxPer, Burst: 60},
	}})
	want(t, "too much", r.one(0, more, take("k", 6)), "denied 50 5 30 10")
	want(t, "take", r.one(0, more, take("k", 1)), "allowed 49 4 29 9")
	want(t, "settle", r.one(0, more, onHold(api.Settle, "k", 1, 15)), "settled 15-35+0")
	want(t, "peek", r.one(0, more, peek), "state 84 39 64 44")
	less := testSet("p", 3, 1, maxPer, 10)
	want(t, "less", r.one(0, less, lease("k", 2, 50, 1, 60_000)), "denied 0")
}
