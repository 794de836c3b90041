package bench

import (
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

// drive makes b.N calls from several goroutines, and reports their latency. Each call makes perCall decisions.
func drive(b *testing.B, goroutines, perCall int, call func(i int) error) {
	latencies := make([]time.Duration, b.N)
	before := readWritten(b)
	var next atomic.Int64
	var wg sync.WaitGroup
	b.ResetTimer()
	for range goroutines {
		wg.Go(func() {
			for i := next.Add(1) - 1; i < int64(b.N); i = next.Add(1) - 1 {
				start := time.Now()
				if err := call(int(i)); err != nil {
					b.Error(err)
					return
				}
				latencies[i] = time.Since(start)
			}
		})
	}
	wg.Wait()
	b.StopTimer()
	slices.Sort(latencies)
	b.ReportMetric(float64(latencies[b.N/2].Microseconds()), "p50-µs")
	b.ReportMetric(float64(latencies[b.N*99/100].Microseconds()), "p99-µs")
	b.ReportMetric(float64(b.N*perCall)/b.Elapsed().Seconds(), "decisions/s")
	b.ReportMetric(0, "ns/op") // hides it
	readWritten(b).report(b, before)
}
