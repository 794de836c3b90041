package fsm

import (
	"fmt"
	"testing"
	"time"

	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/wire"
)

// BenchmarkFork measures how long takes wait for a fork, if 10,000 keys were added after its preparation. Run one case
// per process, with -benchtime 1x, so that the fork gets its memory from the kernel, as in a node.
func BenchmarkFork(b *testing.B) {
	plain := setOf(wire.Limit{Name: "l", Rate: 1, PerNS: day, Burst: 1e6})
	kept := setOf(wire.Limit{Name: "l", Algorithm: wire.FixedWindow, Rate: 10, PerNS: day, Burst: 10, Keep: 2})
	credits := setOf(wire.Limit{Name: "l", Algorithm: wire.FixedWindow, PerNS: day, Keep: 2, Credits: true})
	key := func(i int) string { return fmt.Sprintf("bench:key:%010d", i) }
	newKey := func(i int) wire.Op { return take(key(i), 1) }
	half, oneSlot := Fork{From: 2048, To: 4095}, Fork{From: 7, To: 7}
	for _, c := range []struct {
		name string
		set  *policy.Set
		n    int
		op   func(i int) wire.Op // nil for sessions
		fork Fork
	}{
		{"buckets-4M", plain, 4_000_000, newKey, half},
		{"key-4M", plain, 4_000_000, newKey, oneSlot},
		{"rows-1M", kept, 1_000_000, newKey, half},
		{"ids-500k", plain, 500_000, takeWithID, half},
		{"sessions-100k", plain, 100_000, nil, half},
		{"wallets-100k", credits, 100_000, func(i int) wire.Op { return grantOp(key(i), "a", 100) }, half},
		{"holds-100k", plain, 100_000, func(i int) wire.Op { return holdOp(wire.Reserve, key(i), i, 1) }, half},
	} {
		b.Run(c.name, func(b *testing.B) {
			for b.Loop() {
				r := newRig(b)
				for i := 0; i < c.n; {
					batch := new(wire.Batch)
					if c.op == nil {
						batch = numbered(batchOf(take(nthKey(i), 1)), "", i, 1)
						i++
					}
					for end := i + 1000; c.op != nil && i < end; i++ {
						batch.Add(c.op(i))
					}
					r.apply(entryOf(1, batch, c.set))
				}
				c.fork.Version, c.fork.Child = 2, 9
				timePreparation(b, r.m, c.fork)
				r.apply(entryOf(1, takesOf(10_000, 1, userKey), c.set))

				start := time.Now()
				r.apply(EncodeFork(1, c.fork))
				r.last.Forked.Machine.Capture()
				b.ReportMetric(time.Since(start).Seconds()*1000, "ms/fork")
			}
		})
	}
}

func timePreparation(b *testing.B, m *Machine, f Fork) {
	var total, longest time.Duration
	for isDone := false; !isDone; {
		start := time.Now()
		isDone = m.PrepareFork(f)
		total += time.Since(start)
		longest = max(longest, time.Since(start))
	}
	b.ReportMetric(total.Seconds()*1000, "ms/preparation")
	b.ReportMetric(longest.Seconds()*1000, "ms/longest-step")
}
