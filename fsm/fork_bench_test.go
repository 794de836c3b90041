package fsm

import (
	"fmt"
	"io"
	"testing"
	"time"

	"github.com/rlstore/rlstore/internal/wire"
)

// BenchmarkFork measures the two steps of a split whose time grows with the shard.
func BenchmarkFork(b *testing.B) {
	set := setOf(wire.Limit{Name: "day", Algorithm: wire.FixedWindow, Rate: 10, PerNS: day, Burst: 10, Keep: 2})
	var fork, write time.Duration
	for b.Loop() {
		r := newRig(b)
		for n := range 100 {
			r.apply(entryOf(1, takesOf(10_000, 1, func(i int) string { return fmt.Sprint("customer-", n*10_000+i) }), set))
		}
		start := time.Now()
		applied := must(r.m.Apply(1000, EncodeFork(1, Fork{Version: 2, Child: 9, From: 2048, To: 4095})))
		forked := time.Now()
		must(applied.Forked.Machine.Capture().WriteTo(io.Discard))
		fork, write = fork+forked.Sub(start), write+time.Since(forked)
	}
	b.ReportMetric(float64(fork.Milliseconds())/float64(b.N), "ms/fork")
	b.ReportMetric(float64(write.Milliseconds())/float64(b.N), "ms/snapshot")
}
