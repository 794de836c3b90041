package fsm

import (
	"fmt"
	"testing"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/wire"
)

// quotaFillers lists the ways in which a caller can use up its quota. Each function returns the ith batch.
var quotaFillers = map[string]func(i int) *wire.Batch{
	"new sessions": func(i int) *wire.Batch {
		b := &wire.Batch{Session: wire.Session{ID: [16]byte{byte(i), byte(i >> 8)}, Seq: 1}}
		b.Add(peek("k"))
		return b
	},
	"answers": func(i int) *wire.Batch {
		b := &wire.Batch{Session: wire.Session{ID: [16]byte{1}, Seq: uint64(i + 1)}}
		for range 100 {
			b.Add(peek("k"))
		}
		return b
	},
	"reservations": func(i int) *wire.Batch { return batchOf(holdOp(wire.Reserve, "k", i, 1)) },
	"settled reservations": func(i int) *wire.Batch {
		return batchOf(holdOp(wire.Reserve, "k", i, 1), holdOp(wire.CancelReservation, "k", i, 0))
	},
	"request ids": func(i int) *wire.Batch {
		return batchOf(wire.Op{Kind: wire.Take, Key: "k", Cost: 1, RequestID: fmt.Sprint(i)})
	},
	"request ids in atomic batches": func(i int) *wire.Batch {
		b := &wire.Batch{Atomic: true}
		b.Add(wire.Op{Kind: wire.Take, Key: "k", Cost: 1, RequestID: fmt.Sprint("a", i)})
		b.Add(wire.Op{Kind: wire.Take, Key: "k", Cost: 1, RequestID: fmt.Sprint("b", i)})
		return b
	},
}

func TestACallerOverItsQuotaDoesNotAffectOthers(t *testing.T) {
	set := testSet("p", 1, maxRate, minPer, maxBurst)
	const total = 100_000
	for name, batch := range quotaFillers {
		t.Run(name, func(t *testing.T) {
			r := newRigWithOptions(t, Options{CallerMemory: total})
			send := func(caller uint64, stamp uint64, b *wire.Batch) wire.Result {
				b.CallerID = caller
				res, _ := r.applyBatch(stamp, b, set)
				return res[0]
			}
			first := quotaFillers["request ids"](0)
			send(2, 0, first)
			n := 0
			for ; send(1, 0, batch(n)).Status != wire.StatusError; n++ {
				if n > total {
					t.Fatal("there is no limit")
				}
			}
			if res := send(1, 0, batch(n)); res.Code != api.TooManyRequests {
				t.Errorf("beyond the limit: got %s (%s), want %s", res.Code, res.Detail, api.TooManyRequests)
			}
			if used := r.m.callerMemory.Used(); used < total*2/5 || used > total*3/5 {
				t.Errorf("one caller made the shard use %d of %d bytes, want about half", used, total)
			}
			if res := send(2, 0, first); !res.Duplicate {
				t.Errorf("the retry of another caller is not recognized: %+v", res)
			}
			for other, batch := range quotaFillers {
				if res := send(3, 0, batch(0)); res.Status == wire.StatusError {
					t.Errorf("%s of another caller: %s %s", other, res.Code, res.Detail)
				}
			}
			for range 2 { // the first tick settles the reservations, and the second forgets them
				r.apply(EncodeTick(r.m.stamp + sessionWindow))
			}
			if used := r.m.callerMemory.Used(); used != 0 {
				t.Errorf("%d bytes are still used after everything has expired", used)
			}
			if res := send(1, 2*sessionWindow, batch(n)); res.Status == wire.StatusError {
				t.Errorf("after everything has expired: %s %s", res.Code, res.Detail)
			}
		})
	}
}
