package limiter

import (
	"fmt"
	"slices"
	"testing"

	"github.com/rlstore/rlstore/internal/test/identity"
	"github.com/rlstore/rlstore/internal/wire"
)

// BenchmarkPlan plans a batch of 1,000 takes of different keys. With the policy "small", one
// key in ten has an override.
func BenchmarkPlan(b *testing.B) {
	c := newFakeCluster(b)
	var overridden []string
	for i := range 100 {
		overridden = append(overridden, fmt.Sprintf("user{1}:%d", 10*i))
	}
	c.override(overridden...)
	for _, policy := range []string{"api", "small"} {
		b.Run(policy, func(b *testing.B) {
			var batch wire.Batch
			batch.AddPolicy(policy)
			for i := range 1000 {
				batch.Add(wire.Op{Kind: wire.Take, Cost: 1, Key: fmt.Sprintf("user{1}:%d", i)})
			}
			b.ReportAllocs()
			for b.Loop() {
				pl, err := c.n1.makePlan(b.Context(), &batch, Options{})
				if err != nil || !pl.wholeInOnePart {
					b.Fatal(pl, err)
				}
			}
			b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N)/1000, "ns/take")
		})
	}
}

// BenchmarkPlanBudgets plans a batch of 1,000 takes with three budgets each, without and with outage fallbacks.
func BenchmarkPlanBudgets(b *testing.B) {
	c := newFakeCluster(b)
	c.putBudgetPolicies()
	for _, policies := range [][]string{{"closed", "api", "small"}, {"open", "open2", "closed"}} {
		b.Run(policies[0], func(b *testing.B) {
			var ops []namedOp
			for i := range 1000 {
				ops = append(ops, together(fmt.Sprintf("user{1}:%d", i), 1, policies...)...)
			}
			batch := batchOf(ops...)
			b.ReportAllocs()
			for b.Loop() {
				pl, err := c.n1.makePlan(b.Context(), batch, Options{})
				if err != nil || !pl.wholeInOnePart {
					b.Fatal(pl, err)
				}
			}
		})
	}
}

// BenchmarkDecideFromMemory compares takes that are served from memory with strict ones. The fake log answers at once.
func BenchmarkDecideFromMemory(b *testing.B) {
	c := newFakeCluster(b)
	for _, mode := range []string{"strict", "leased", "soft"} {
		c.putPolicy(mode, "{limits: [{rate: 1000000000, per: 1s}], mode: "+mode+"}")
	}
	for _, name := range []string{"strict", "leased", "soft"} {
		for _, size := range []int{1, 1000} {
			b.Run(fmt.Sprintf("%s/%d", name, size), func(b *testing.B) {
				batch := batchOf(slices.Repeat([]namedOp{take(name, k1)}, size)...)
				b.ReportAllocs()
				for b.Loop() {
					if _, err := c.n1.Do(b.Context(), identity.Admin{}, batch, Options{}); err != nil {
						b.Fatal(err)
					}
				}
				b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N)/float64(size), "ns/take")
			})
		}
	}
}
