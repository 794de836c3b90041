package fsm

import (
	"fmt"
	"testing"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/retries"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/internal/wire"
)

// quotaFillers lists the ways in which a caller can use up its share. Each function returns the ith batch.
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
			send := func(caller uint64, timestamp uint64, b *wire.Batch) wire.Result {
				b.CallerID = caller
				res, _ := r.applyBatch(timestamp, b, set)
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
				r.apply(EncodeTick(r.m.store.Timestamp + retries.SessionWindow))
			}
			if used := r.m.callerMemory.Used(); used != 0 {
				t.Errorf("%d bytes are still used after everything has expired", used)
			}
			if res := send(1, 2*retries.SessionWindow, batch(n)); res.Status == wire.StatusError {
				t.Errorf("after everything has expired: %s %s", res.Code, res.Detail)
			}
		})
	}
}

func TestDisposableIDsMakeRoomAfterThirtySeconds(t *testing.T) {
	set := testSet("p", 1, maxRate, minPer, maxBurst)
	r := newRigWithOptions(t, Options{CallerMemory: 100_000}) // one caller has room for about 350 ids
	send := func(at int, id string) wire.Result {
		return r.applyOp(uint64(at)*second/10, set, wire.Op{Kind: wire.Take, Key: "k", Cost: 1, RequestID: id})
	}
	disposable := func(at int) string { return fmt.Sprint(api.DisposableID, at) }

	send(0, disposable(0))
	testutil.Equal(t, "a late retry is recognized while there is room", send(2990, disposable(0)).Duplicate, true)

	send(3000, "lasting")
	for at := 3000; at < 5990; at++ { // ten takes a second
		testutil.Equal(t, "the status of a take", send(at, disposable(at)).Status, wire.StatusAllowed)
		if at >= 3299 && !send(at, disposable(at-299)).Duplicate {
			t.Fatal("a retry after 29.9 seconds was charged again")
		}
		if at%500 == 0 {
			r.restart()
		}
	}
	testutil.Equal(t, "a retry with another kind of id is recognized", send(5990, "lasting").Duplicate, true)
}

func TestOneShardHasTheRoomOfThree(t *testing.T) {
	for format, want := range map[uint8]int{5: retries.MaxMemory, 6: 3 * retries.MaxMemory} {
		r := newRigInFormat(t, format, Options{})
		testutil.Equal(t, fmt.Sprint("the MiB in format ", format), r.m.Stats().MaxCallerMemory>>20, want>>20)
	}
}
