package fsm

import (
	"fmt"
	"testing"

	"github.com/rlstore/rlstore/api"
)

// quotaFillers lists the ways in which a caller can use up its quota. Each function returns the ith batch.
var quotaFillers = map[string]func(i int) *api.Batch{
	"new sessions": func(i int) *api.Batch {
		b := &api.Batch{Session: api.Session{ID: [16]byte{byte(i), byte(i >> 8)}, Seq: 1}}
		b.Add(peek("k"))
		return b
	},
	"answers": func(i int) *api.Batch {
		b := &api.Batch{Session: api.Session{ID: [16]byte{1}, Seq: uint64(i + 1)}}
		for range 100 {
			b.Add(peek("k"))
		}
		return b
	},
	"reservations": func(i int) *api.Batch {
		return batchOf(nthReservation(i))
	},
	"settled reservations": func(i int) *api.Batch {
		op := nthReservation(i)
		return batchOf(op, api.Op{Kind: api.Cancel, Hold: &api.Hold{ID: op.Hold.ID}})
	},
	"request ids": func(i int) *api.Batch {
		return batchOf(api.Op{Kind: api.Take, Key: "k", Cost: 1, RequestID: fmt.Sprint(i)})
	},
	"request ids in atomic batches": func(i int) *api.Batch {
		b := &api.Batch{Atomic: true}
		b.Add(api.Op{Kind: api.Take, Key: "k", Cost: 1, RequestID: fmt.Sprint("a", i)})
		b.Add(api.Op{Kind: api.Take, Key: "k", Cost: 1, RequestID: fmt.Sprint("b", i)})
		return b
	},
}

func nthReservation(i int) api.Op {
	id := api.NewHoldID("k", [14]byte{byte(i), byte(i >> 8)})
	return api.Op{Kind: api.Reserve, Key: "k", Cost: 1, Hold: &api.Hold{ID: id, TTL: 1000}}
}

func TestACallerOverItsQuotaDoesNotAffectOthers(t *testing.T) {
	set := testSet("p", 1, maxRate, minPer, maxBurst)
	const total = 100_000
	for name, batch := range quotaFillers {
		t.Run(name, func(t *testing.T) {
			r := newRig(t)
			r.m.quota.Total = total
			send := func(caller uint64, stamp uint64, b *api.Batch) api.Result {
				b.Caller = caller
				res, _ := r.applyBatch(stamp, b, set)
				return res[0]
			}
			first := func() *api.Batch {
				return batchOf(api.Op{Kind: api.Take, Key: "k", Cost: 1, RequestID: "0"})
			}
			send(2, 0, first())
			n := 0
			for ; send(1, 0, batch(n)).Status != api.StatusError; n++ {
				if n > total {
					t.Fatal("there is no limit")
				}
			}
			if res := send(1, 0, batch(n)); res.Code != api.TooManyRequests {
				t.Errorf("beyond the limit: got %s (%s), want %s", res.Code, res.Detail, api.TooManyRequests)
			}
			if used := r.m.quota.Used(); used < total*2/5 || used > total*3/5 {
				t.Errorf("one caller made the shard use %d of %d bytes, want about half", used, total)
			}
			if res := send(2, 0, first()); !res.Duplicate {
				t.Errorf("the retry of another caller is not recognized: %+v", res)
			}
			for other, batch := range quotaFillers {
				if res := send(3, 0, batch(0)); res.Status == api.StatusError {
					t.Errorf("%s of another caller: %s %s", other, res.Code, res.Detail)
				}
			}
			for range 2 { // the first tick settles the reservations, and the second forgets them
				r.apply(EncodeTick(r.m.stamp + SessionWindow))
			}
			if used := r.m.quota.Used(); used != 0 {
				t.Errorf("%d bytes are still used after everything has expired", used)
			}
			if res := send(1, 2*SessionWindow, batch(n)); res.Status == api.StatusError {
				t.Errorf("after everything has expired: %s %s", res.Code, res.Detail)
			}
		})
	}
}
