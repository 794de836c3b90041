package fsm

import (
	"bytes"
	"fmt"
	"io"
	"testing"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/algorithm"
	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/wire"
)

// workload is a populated machine, with entries of takes that can be applied repeatedly.
type workload struct {
	*rig
	entries [][]byte
}

func newWorkload(t testing.TB, keys, ops, entries int) *workload {
	w := &workload{rig: newRig(t)}
	set := []*policy.Set{testSet("api", 1, 100, second, 1_000_000)}
	name := func(i int) string { return fmt.Sprintf("user:%08d", i) }
	for i := 0; i < keys; {
		var b wire.Batch
		for range min(api.MaxBatch, keys-i) {
			b.Add(take(name(i), 1000))
			i++
		}
		w.w.Reset()
		w.w.Add(&b, set)
		w.apply(w.w.Seal(0))
	}
	seed := uint64(1)
	for range entries {
		w.w.Reset()
		const perCaller = 100
		for left := ops; left > 0; left -= perCaller {
			var b wire.Batch
			for range min(left, perCaller) {
				seed = seed*6364136223846793005 + 1442695040888963407
				b.Add(take(name(int(seed>>33)%keys), 1))
			}
			w.w.Add(&b, set)
		}
		w.entries = append(w.entries, w.w.Seal(1))
	}
	return w
}

func BenchmarkApply(b *testing.B) {
	for _, keys := range []int{100_000, 1_000_000} {
		for _, ops := range []int{1, 100, 1000, 5000} {
			b.Run(fmt.Sprintf("keys=%d/ops=%d", keys, ops), func(b *testing.B) {
				w := newWorkload(b, keys, ops, 1+100_000/ops)
				b.ReportAllocs()
				b.ResetTimer()
				for i := range b.N {
					w.apply(w.entries[i%len(w.entries)])
				}
				b.ReportMetric(float64(b.N)*float64(ops)/b.Elapsed().Seconds(), "takes/s")
			})
		}
	}
}

// BenchmarkApplyKinds compares algorithms, waits and holds with a plain take. Each entry has 1,000
// operations on as many keys. A pair is a hold that is made and ended, in two entries.
func BenchmarkApplyKinds(b *testing.B) {
	const ops, hour = 1000, 3600 * int64(second)
	limit := func(algorithm wire.Algorithm) wire.LimitInfo {
		return wire.LimitInfo{Name: fmt.Sprintf("l%d", algorithm), Algorithm: algorithm, Rate: 1e9, PerNS: hour, Burst: 1e9}
	}
	token, fixed, sliding := limit(wire.TokenBucket), limit(wire.FixedWindow), limit(wire.SlidingWindow)
	plain := setOf(token)
	leased := plain.SetInfo
	leased.Mode, leased.LeaseTTLMS = wire.ModeLeased, 5000
	key := func(i int) string { return fmt.Sprintf("user:%08d", i) }
	id := func(n, i int) wire.HoldID {
		return wire.NewHoldID(key(i), [14]byte{byte(n), byte(n >> 8), byte(n >> 16), byte(i), byte(i >> 8)})
	}
	type opMaker func(round, i int) wire.Op
	takes := func(_, i int) wire.Op { return take(key(i), 1) }
	hold := func(kind wire.Kind) opMaker {
		return func(n, i int) wire.Op {
			return wire.Op{Kind: kind, Key: key(i), Cost: 1, Hold: &wire.Hold{ID: id(n, i), TTLMS: 5000}}
		}
	}
	end := func(kind wire.Kind) opMaker {
		return func(n, i int) wire.Op { return wire.Op{Kind: kind, Cost: 1, Hold: &wire.Hold{ID: id(n, i)}} }
	}
	for _, kind := range []struct {
		name string
		set  *policy.Set
		ops  []opMaker // one for each entry of a round
	}{
		{"take of a token bucket", plain, []opMaker{takes}},
		{"take of a fixed window", setOf(fixed), []opMaker{takes}},
		{"take of a sliding window", setOf(sliding), []opMaker{takes}},
		{"take of all three", setOf(token, fixed, sliding), []opMaker{takes}},
		{"take that may wait", plain, []opMaker{func(_, i int) wire.Op {
			op := take(key(i), 1)
			op.MaxWaitMS = 1000
			return op
		}}},
		{"pair of a reservation", plain, []opMaker{hold(wire.Reserve), end(wire.Settle)}},
		{"pair of a permit", setOf(wire.LimitInfo{Name: "c", Algorithm: wire.Concurrency, Burst: 10}),
			[]opMaker{hold(wire.Acquire), end(wire.Release)}},
		{"pair of a lease", policy.NewSet(leased), []opMaker{func(n, i int) wire.Op {
			op := hold(wire.Lease)(n, i)
			op.Hold.Need = 1
			return op
		}, end(wire.Settle)}},
		{"sync of a soft bucket", plain, []opMaker{func(_, i int) wire.Op {
			return wire.Op{Kind: wire.Sync, Key: key(i), Cost: 1, Instance: 1}
		}}},
	} {
		b.Run(kind.name, func(b *testing.B) {
			r := newRig(b)
			round := func(n int, apply func(entry []byte) [][]byte) (replies [][]byte) {
				for _, op := range kind.ops {
					var batch wire.Batch
					for i := range ops {
						batch.Add(op(n, i))
					}
					r.w.Reset()
					r.w.Add(&batch, []*policy.Set{kind.set})
					replies = append(replies, apply(r.w.Seal(1))...)
				}
				return replies
			}
			for _, reply := range round(0, r.apply) {
				results, _ := decodeReply(b, reply)
				for i := range results {
					if s := results[i].Status; s == wire.StatusDenied || s == wire.StatusError {
						b.Fatalf("operation %d is %v: %v", i, s, results[i].Code)
					}
				}
			}
			b.ReportAllocs()
			b.ResetTimer()
			for n := range b.N {
				b.StopTimer()
				round(1+n, func(entry []byte) [][]byte {
					b.StartTimer()
					defer b.StopTimer()
					return r.apply(entry)
				})
			}
			b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N*ops), "ns/op-or-pair")
		})
	}
}

func BenchmarkTokenBucketTake(b *testing.B) {
	s, err := newSet(string(testSet("p", 1, 100, second, 200).Encoded))
	if err != nil {
		b.Fatal(err)
	}
	var u bucket
	u.init(s, algorithm.Moment{})
	var res result
	for i := range b.N {
		u.advance(algorithm.Moment{Now: uint64(i) * 10_000_000})
		if !u.passes(flat(1)) {
			b.Fatal("denied")
		}
		u.charge(flat(1), 0)
		u.describe(&res, 0)
	}
}

func BenchmarkEntryWriter(b *testing.B) {
	set := []*policy.Set{testSet("api", 1, 100, second, 200)}
	var batch wire.Batch
	for i := range 100 {
		batch.Add(take(fmt.Sprintf("user:%08d", i), 1))
	}
	var w EntryWriter
	b.ReportAllocs()
	for range b.N {
		w.Reset()
		for range 10 {
			w.Add(&batch, set)
		}
		w.Seal(1)
	}
	b.ReportMetric(float64(b.N)*1000/b.Elapsed().Seconds(), "takes/s")
}

func BenchmarkSnapshot(b *testing.B) {
	for _, keys := range []int{1_000_000, 10_000_000} {
		b.Run(fmt.Sprintf("keys=%d", keys), func(b *testing.B) { benchmarkSnapshot(b, keys) })
	}
}

func benchmarkSnapshot(b *testing.B, keys int) {
	const ops = 5000 // about as many as a large entry has
	w := newWorkload(b, keys, ops, 40)
	b.Run("capture", func(b *testing.B) {
		for range b.N {
			w.m.Capture().Release()
		}
	})
	// The first entries after a capture copy the pages they change.
	for _, capture := range []bool{false, true} {
		b.Run(fmt.Sprintf("apply/captured=%v", capture), func(b *testing.B) {
			var spent, worst time.Duration
			for i := range b.N {
				var c *Capture
				if capture {
					c = w.m.Capture()
				}
				start := time.Now()
				w.apply(w.entries[i%len(w.entries)])
				took := time.Since(start)
				spent, worst = spent+took, max(worst, took)
				if c != nil {
					c.Release()
				}
			}
			b.ReportMetric(float64(spent.Microseconds())/float64(b.N), "µs/entry")
			b.ReportMetric(float64(worst.Microseconds()), "µs/worst")
		})
	}
	b.Run("write", func(b *testing.B) {
		for range b.N {
			c := w.m.Capture()
			if _, err := c.WriteTo(io.Discard); err != nil {
				b.Fatal(err)
			}
			c.Release()
		}
		b.ReportMetric(float64(b.N)*float64(keys)/b.Elapsed().Seconds(), "buckets/s")
	})
	b.Run("restore", func(b *testing.B) {
		file := takeSnapshot(b, w.m)
		b.ResetTimer()
		for range b.N {
			if err := New(testShard).LoadSnapshot(bytes.NewReader(file)); err != nil {
				b.Fatal(err)
			}
		}
		b.ReportMetric(float64(b.N)*float64(keys)/b.Elapsed().Seconds(), "buckets/s")
	})
}
