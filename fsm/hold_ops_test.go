package fsm

import (
	"testing"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/wire"
)

// holdSet returns a policy with a token bucket that is not refilled during a test, and a
// concurrency limit unless slots is 0.
func holdSet(name string, revision uint64, burst, slots int64) *policy.Set {
	info := wire.SetInfo{Policy: name, Revision: revision, Limits: []wire.LimitInfo{{Name: "a", Rate: 1, PerNS: maxPer, Burst: burst}}}
	if slots > 0 {
		info.Limits = append(info.Limits, wire.LimitInfo{Name: "c", Algorithm: wire.Concurrency, Burst: slots})
	}
	return policy.NewSet(info)
}

// Each entry settles some of the expired holds. Expired permits don't count, even before that.
func TestLaterEntriesSettleExpiredHolds(t *testing.T) {
	r := newRig(t)
	s, p := holdSet("r", 1, 1000, 0), holdSet("p", 1, 1000, 100)
	for i := range byte(100) {
		op := reserve("k", i, 1, 1000)
		op.Hold.CancelOnExpiry = true
		r.applyOp(0, s, op)
		r.applyOp(0, p, acquire("l", i, 1000))
	}
	if st := r.m.Stats(); st.Holds != 200 || st.Sets != 2 {
		t.Fatalf("got %d holds and %d sets, want 200 and 2", st.Holds, st.Sets)
	}
	checkResult(t, "acquire before the expiry", r.applyOp(second-1, p, acquire("l", 100, 1000)), wire.StatusDenied, 900, 0)
	checkResult(t, "acquire at the expiry", r.applyOp(second, p, acquire("l", 100, 1000)), wire.StatusHeld, 899, 99)
	if got, want := r.m.Stats().Holds, 201-sweepAlways-2; got != want {
		t.Errorf("got %d holds after one operation, want %d", got, want)
	}
	if res := r.applyOp(second, s, settle("k", 99, 1)); res.Code != api.AlreadySettled {
		t.Errorf("settle an expired reservation: got %+v, want already-settled", res)
	}
	r.apply(EncodeTick(second))
	if st := r.m.Stats(); st.Holds != 1 || st.Settled != 200 {
		t.Errorf("got %d live and %d settled holds after a tick, want 1 and 200", st.Holds, st.Settled)
	}
	checkResult(t, "take all refunded tokens", r.applyOp(second, s, take("k", 1000)), wire.StatusAllowed, 0)
}

func TestADeniedAtomicBatchSaysWhenPermitsExpire(t *testing.T) {
	r := newRig(t)
	info := holdSet("p", 1, 10, 3).SetInfo
	info.Enforcement = wire.Off
	off, empty := policy.NewSet(info), testSet("q", 1, 1, maxPer, 1)
	r.applyOp(0, holdSet("p", 1, 10, 3), acquire("k", 1, 5000))
	r.applyOp(0, empty, take("k", 1))
	b := wire.Batch{Atomic: true}
	b.Add(wire.Op{Kind: wire.Take, Policy: 0, Key: "k", Cost: 1})
	b.Add(wire.Op{Kind: wire.Take, Policy: 1, Key: "k", Cost: 1})
	res, _ := r.applyBatch(second, &b, off, empty)
	if slots := res[0].Limits[1]; res[0].Status != wire.StatusDenied || slots.Remaining != 2 || slots.ResetAfterUS != 4_000_000 {
		t.Errorf("got %+v, want a denial with 2 free slots that resets after 4s", res[0])
	}
}
