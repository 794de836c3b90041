package limiter

import (
	"fmt"
	"testing"

	"github.com/rlstore/rlstore/internal/wire"
)

// BenchmarkPlan plans a batch of 1,000 takes of different keys. With the policy "small", one
// key in ten has an override.
func BenchmarkPlan(b *testing.B) {
	c := newFakeCluster(b)
	keys := fakeOverrides{}
	for i := range 1000 {
		if key := fmt.Sprintf("user{1}:%d", i); i%10 == 0 {
			keys[key] = c.nodes["n1"].sets["api"]
		}
	}
	setOverrides(c, keys)
	for _, policy := range []string{"api", "small"} {
		b.Run(policy, func(b *testing.B) {
			var batch wire.Batch
			batch.Ref(policy)
			for i := range 1000 {
				batch.Add(wire.Op{Kind: wire.Take, Cost: 1, Key: fmt.Sprintf("user{1}:%d", i)})
			}
			b.ReportAllocs()
			for b.Loop() {
				pl, err := c.nodes["n1"].planAndSpend(b.Context(), &batch, Options{})
				if err != nil || !pl.whole {
					b.Fatal(pl, err)
				}
				pl.free()
			}
			b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N)/1000, "ns/take")
		})
	}
}

// BenchmarkDecideFromMemory compares takes that are decided from memory with strict ones. The fake log answers at once.
func BenchmarkDecideFromMemory(b *testing.B) {
	c := newFakeCluster(b)
	defer c.giveBack()
	big := func(change func(*wire.SetInfo)) func(*wire.SetInfo) {
		return func(s *wire.SetInfo) { change(s); s.Limits[0].PerNS = 1e9 }
	}
	c.addPolicy("strict", 1<<31-1, big(func(*wire.SetInfo) {}))
	c.addPolicy("leased", 1<<31-1, big(leased))
	c.addPolicy("soft", 1<<31-1, big(soft))
	n, key := c.nodes["n1"], keyIn(1, 0)
	for _, name := range []string{"strict", "leased", "soft"} {
		for _, size := range []int{1, 1000} {
			b.Run(fmt.Sprintf("%s/%d", name, size), func(b *testing.B) {
				var ops []namedOp
				for range size {
					ops = append(ops, take(name, key))
				}
				batch := batchOf(ops...)
				b.ReportAllocs()
				for b.Loop() {
					if _, err := n.Do(b.Context(), batch, Options{}); err != nil {
						b.Fatal(err)
					}
				}
				b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N)/float64(size), "ns/take")
			})
		}
	}
}
