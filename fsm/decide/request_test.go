package decide

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/accounting"
	"github.com/rlstore/rlstore/fsm/internal/shardtest"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/internal/wire"
)

// randomSet mixes the features that a take can meet.
func randomSet(rng *rand.Rand) (set wire.LimitSet) {
	for _, name := range []string{"a", "b"}[:1+rng.IntN(2)] {
		l := []func(string, int64) wire.Limit{shardtest.Tokens, shardtest.Window, shardtest.Kept}[rng.IntN(3)](name, 20)
		l.Credits = name == "a" && l.Keep > 0 && rng.IntN(2) == 0
		l.Shadow = name == "b" && rng.IntN(3) == 0
		l.Headroom, l.WarnAt = uint8(rng.IntN(2)*25), uint8(rng.IntN(2)*50)
		set.Limits = append(set.Limits, l)
	}
	if rng.IntN(3) == 0 {
		set.BlockForMS = []int64{60_000}
	}
	if rng.IntN(5) == 0 {
		set.Enforcement = wire.EnforceShadow
	}
	return set
}

// A second path for any of them would sooner or later forget a feature.
func TestALoneTakeABudgetAndAnAtomicBatchGetTheSameAnswers(t *testing.T) {
	rng := rand.New(rand.NewPCG(testutil.Seed(t), 0))
	roomy := wire.LimitSet{Policy: "roomy", Limits: []wire.Limit{shardtest.Tokens("r", 1e9)}}
	statuses := map[wire.Status]int{}
	for range 200 {
		set := randomSet(rng)
		lone, budget, batch := newRig(), newRig(), newRig()
		for n := range 40 {
			op := take("k", 1+rng.Int64N(9))
			switch rng.IntN(8) {
			case 0:
				op = holdOp(wire.Reserve, n, op.Cost)
			case 1:
				op.Overdraw = true
			case 2:
				op.MaxWaitMS = rng.Int64N(3600_000)
			case 3:
				op = wire.Op{Kind: wire.AddCredits, Key: "k", Grant: &wire.Grant{ID: fmt.Sprint(n), Amount: op.Cost}}
			}
			op.WantsReceipt = true
			op.Priority = op.Kind != wire.AddCredits && rng.IntN(3) == 0
			passed := rng.Uint64N(shardtest.Hour / 5)
			answer := func(r *rig, atomic bool, ops ...wire.Op) string {
				r.Timestamp += passed
				r.d.Expire(100)
				res := r.applyBatch(atomic, ops, r.Intern(set), r.Intern(roomy))[0]
				statuses[res.Status]++
				used := r.Ledger.Used(accounting.KeyOf(r.Intern(set).Set, "k"), "a", r.Now().Wall)
				return fmt.Sprint(res.Status, res.Shadowed, res.WaitUS, res.BindingIndex, res.Limits, res.Credits, used, len(r.Warnings))
			}

			want := answer(lone, false, op)
			ops := []wire.Op{op}
			if op.Kind.AllowsBudgets() {
				ops = withBudget(op)
			}
			testutil.Equal(t, fmt.Sprintf("%+v under %+v with a budget", op, set), answer(budget, false, ops...), want)
			fitsBatch := op.Kind == wire.Take && !op.Overdraw
			testutil.Equal(t, fmt.Sprintf("%+v under %+v in a batch", op, set), answer(batch, fitsBatch, op), want)
		}
	}
	if statuses[wire.StatusAllowed] < 1000 || statuses[wire.StatusDenied] < 1000 || statuses[wire.StatusHeld] < 100 {
		t.Errorf("the sequences are too tame: %v", statuses)
	}
}

func TestADeniedOrFailedBudgetLeavesTheOthersUncharged(t *testing.T) {
	for cost, want := range map[int64]wire.Status{4: wire.StatusDenied, 6: wire.StatusError} {
		for _, op := range []wire.Op{take("k", cost), holdOp(wire.Reserve, 1, cost)} {
			r := newRig()
			large := r.Limits(1, shardtest.Kept("a", 100))
			small := r.Intern(wire.LimitSet{Policy: "small", Limits: []wire.Limit{shardtest.Tokens("a", 5)}})
			r.apply(small, take("k", 2))
			for _, res := range r.applyBatch(false, withBudget(op), large, small) {
				testutil.Equal(t, "status", res.Status, want)
			}
			testutil.Equal(t, "tokens of the other budget", r.Bucket(large, "k").Left(0), 100)
			testutil.Equal(t, "rows and holds", r.Ledger.Len()+r.Holds.Len(), 0)
		}
	}
}

// This can't be a scenario of package fsm, because it needs two revisions of a policy in one batch.
func TestADeniedAtomicBatchDescribesEachTakeWithItsOwnLimits(t *testing.T) {
	r := newRig()
	older, newer := r.Limits(1, shardtest.Tokens("a", 6)), r.Limits(2, shardtest.Tokens("a", 20))
	r.apply(older, take("other", 1))
	underNewLimit := take("k", 10)
	underNewLimit.PolicyIndex = 1
	results := r.applyBatch(true, []wire.Op{take("k", 1), underNewLimit, take("other", 5), take("other", 1)}, older, newer)
	testutil.Equal(t, "status", results[0].Status, wire.StatusDenied)
	testutil.Equal(t, "tokens left under the old limit", results[0].Limits[0].Remaining, 6)
	testutil.Equal(t, "tokens left under the new limit", results[1].Limits[0].Remaining, 20)
}

// An attacker can compute a reservation and a lease with equal fingerprints.
func TestALeaseIsNotARetryOfAReservation(t *testing.T) {
	r := newRig()
	e, lease := r.Limits(1, shardtest.Tokens("a", 10)), holdOp(wire.Lease, 1, 1)
	r.apply(e, holdOp(wire.Reserve, 1, 1))
	r.apply(e, holdOp(wire.CommitHold, 1, 1))
	r.d.Settled.Find(lease.Hold.ID, 0).Fingerprint = fingerprintOf(shardtest.Op(e, lease))
	testutil.Equal(t, "code of the lease", r.apply(e, lease).Code, api.RequestIDReused)
}

func TestLeasesOfOneBucketAreBounded(t *testing.T) {
	r := newRig()
	e := r.Limits(1, shardtest.Tokens("a", 1e9))
	var leases []wire.Op
	for i := range maxLeases {
		leases = append(leases, holdOp(wire.Lease, 2+i, 1))
	}
	r.applyBatch(false, leases, e)
	testutil.Equal(t, "one lease too many", r.apply(e, holdOp(wire.Lease, 1, 1)).Code, api.Overloaded)
	r.Timestamp = shardtest.Second
	testutil.Equal(t, "after the leases expired", r.apply(e, holdOp(wire.Lease, 1, 1)).Status, wire.StatusLeased)
}
