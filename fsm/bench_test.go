package fsm

import (
	"fmt"
	"io"
	"math/rand/v2"
	"testing"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/wire"
)

// workload is a populated machine, with entries of takes that can be applied repeatedly.
type workload struct {
	*rig
	entries [][]byte
}

func userKey(i int) string { return fmt.Sprintf("user:%08d", i) }

func newWorkload(t testing.TB, keys, ops, entries int) *workload {
	w := &workload{rig: newRig(t)}
	set := testSet("api", 1, 100, second, 1_000_000)
	for first := 0; first < keys; first += api.MaxBatch {
		nextKey := func(i int) string { return userKey(first + i) }
		w.apply(entryOf(0, takesOf(min(api.MaxBatch, keys-first), 1000, nextKey), set))
	}
	rnd := rand.New(rand.NewPCG(1, 2))
	randomKey := func(int) string { return userKey(rnd.IntN(keys)) }
	for range entries {
		var entry EntryWriter
		const perCaller = 100
		for left := ops; left > 0; left -= perCaller {
			entry.Add(takesOf(min(left, perCaller), 1, randomKey), []*policy.Set{set})
		}
		w.entries = append(w.entries, entry.Seal(1))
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

// BenchmarkApplyKinds compares algorithms and holds with a plain take. Each round has an entry for each
// kind of operation, with 1,000 keys.
func BenchmarkApplyKinds(b *testing.B) {
	const keys = 1000
	limit := func(a wire.Algorithm) wire.Limit {
		return wire.Limit{Name: fmt.Sprint(a), Algorithm: a, Rate: 1e9, PerNS: 3600 * second, Burst: 1e9}
	}
	token, fixed, sliding := limit(wire.TokenBucket), limit(wire.FixedWindow), limit(wire.SlidingWindow)
	kept := fixed
	kept.Keep = 12
	for _, bench := range []struct {
		name  string
		set   *policy.Set
		kinds []wire.Kind
	}{
		{"token bucket", setOf(token), []wire.Kind{wire.Take}},
		{"fixed window", setOf(fixed), []wire.Kind{wire.Take}},
		{"keep", setOf(kept), []wire.Kind{wire.Take}},
		{"sliding window", setOf(sliding), []wire.Kind{wire.Take}},
		{"all three", setOf(token, fixed, sliding), []wire.Kind{wire.Take}},
		{"sync", setOf(token), []wire.Kind{wire.Sync}},
		{"reservation", setOf(token), []wire.Kind{wire.Reserve, wire.CommitHold}},
		{"lease", setOf(token), []wire.Kind{wire.Lease, wire.CommitHold}},
		{"permit", setOf(limit(wire.Concurrency)), []wire.Kind{wire.Acquire, wire.ReleasePermit}},
	} {
		b.Run(bench.name, func(b *testing.B) {
			r := newRig(b)
			b.ReportAllocs()
			for n := range b.N * len(bench.kinds) {
				b.StopTimer()
				var batch wire.Batch
				round := n / len(bench.kinds)
				for i := range keys {
					batch.Add(holdOp(bench.kinds[n%len(bench.kinds)], userKey(i), round*keys+i, 1))
				}
				entry := entryOf(uint64(round)*second, &batch, bench.set) // time passes, so settled holds expire
				b.StartTimer()
				reply := r.apply(entry)[0]
				b.StopTimer()
				results, _ := decodeReply(reply)
				if s := results[0].Status; s == wire.StatusDenied || s == wire.StatusError {
					b.Fatalf("got %+v", results[0])
				}
			}
			b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N*keys), "ns/key")
		})
	}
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
	b.Run("capture and apply", func(b *testing.B) { // the entry copies the pages that it changes
		for i := range b.N {
			c := w.m.Capture()
			w.apply(w.entries[i%len(w.entries)])
			c.Release()
		}
	})
	b.Run("write", func(b *testing.B) {
		for range b.N {
			c := w.m.Capture()
			must(c.WriteTo(io.Discard))
			c.Release()
		}
		b.ReportMetric(float64(b.N)*float64(keys)/b.Elapsed().Seconds(), "buckets/s")
	})
	b.Run("load", func(b *testing.B) {
		file := takeSnapshot(b, w.m)
		b.ResetTimer()
		for range b.N {
			loadSnapshot(b, w.m, file)
		}
		b.ReportMetric(float64(b.N)*float64(keys)/b.Elapsed().Seconds(), "buckets/s")
	})
}
