package fsm

import (
	"testing"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/internal/wire"
)

// Each entry settles some of the expired holds. Expired permits don't count, even before that.
func TestLaterEntriesSettleExpiredHolds(t *testing.T) {
	r := newRig(t)
	tokens := testSet("tokens", 1, 1, maxPer, 1000)
	permits := setOf(wire.Limit{Name: "c", Algorithm: wire.Concurrency, Burst: 100})
	for i := range 100 {
		op := holdOp(wire.Reserve, "k", i, 1)
		op.Hold.CancelOnExpiry = true
		r.applyOp(0, tokens, op)
		r.applyOp(0, permits, holdOp(wire.Acquire, "l", i, 1))
	}
	oneMore := holdOp(wire.Acquire, "l", 100, 1)
	testutil.Equal(t, "acquire before the expiry", r.applyOp(second-1, permits, oneMore).Status, wire.StatusDenied)
	testutil.Equal(t, "permits left at the expiry", r.applyOp(second, permits, oneMore).Limits[0].Remaining, 99)
	testutil.Equal(t, "holds after one operation", r.m.Stats().Holds, 201-expirePerEntry-expirePerOp)
	late := r.applyOp(second, tokens, holdOp(wire.CommitHold, "k", 99, 1))
	testutil.Equal(t, "commit of an expired reservation", late.Code, api.AlreadySettled)
	r.apply(EncodeTick(second))
	testutil.Equal(t, "live holds after a tick", r.m.Stats().Holds, 1)
	testutil.Equal(t, "settled holds after a tick", r.m.Stats().SettledHolds, 200)
	testutil.Equal(t, "tokens after a tick", stalePeek(r.m, tokens, "k").Limits[0].Remaining, 1000)
}
