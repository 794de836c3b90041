package fsm

import (
	"testing"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/wire"
)

// An attacker can compute a reservation and a lease with equal fingerprints.
func TestALeaseIsNotARetryOfAReservation(t *testing.T) {
	r := newRig(t)
	s := testSet("p", 1, 1, maxPer, 10)
	r.applyOp(0, s, holdOp(wire.Reserve, "k", 1, 1))
	r.applyOp(0, s, holdOp(wire.CommitHold, "k", 1, 1))
	for _, set := range r.m.sets.byBytes {
		r.m.settled.Find(holdID("k", 1), 0).Fingerprint = fingerprint(wire.Lease, set, api.Hash("k"), price{}, wire.Budget{})
	}
	if res := r.applyOp(0, s, holdOp(wire.Lease, "k", 1, 1)); res.Code != api.RequestIDReused {
		t.Errorf("lease: got %+v, want request-id-reused", res)
	}
}

func TestLeasesOfOneBucketAreBounded(t *testing.T) {
	r := newRig(t)
	s := testSet("p", 1, 1, maxPer, maxBurst)
	var b wire.Batch
	for i := range maxLeases {
		b.Add(holdOp(wire.Lease, "k", 2+i, 1))
	}
	r.applyBatch(0, &b, s)
	if res := r.applyOp(0, s, holdOp(wire.Lease, "k", 1, 1)); res.Code != api.Overloaded {
		t.Errorf("one lease too many: got %+v, want %s", res, api.Overloaded)
	}
	if res := r.applyOp(second, s, holdOp(wire.Lease, "k", 1, 1)); res.Status != wire.StatusLeased {
		t.Errorf("after the leases expired: got %+v, want a lease", res)
	}
	r.restart()
}
