//go:build check

package bench

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/internal/adapter"
	"github.com/rlstore/rlstore/internal/test/identity"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/internal/wire"
	"github.com/rlstore/rlstore/server/config"
	"github.com/rlstore/rlstore/server/servertest"
)

// BenchmarkQuietKeys compares leased and soft with strict, on 100,000 keys that each get few takes. Three nodes and
// the callers share this process. An iteration runs each mode once, so use -benchtime 9x for medians of nine rounds.
//
// It reports the takes per second (speed) and per second of processor time (cpu), each relative to strict.
func BenchmarkQuietKeys(b *testing.B) {
	nodes := servertest.Start(b, 3, config.Config{})
	modes := []string{api.ModeStrict, api.ModeLeased, api.ModeSoft}
	c := servertest.Client(b, nodes[0])
	for _, mode := range modes {
		limit := api.Limit{Rate: 1, Per: api.Duration(time.Minute), Burst: 2e9}
		_, err := c.PutPolicy(b.Context(), api.Policy{Name: mode, Mode: mode, Limits: []api.Limit{limit}})
		testutil.Must(b, err)
	}
	const aftermath = 4 * time.Second // an idle lease is returned within 3.75 s
	keys := make([]string, 100_000)
	for i := range keys {
		keys[i] = fmt.Sprint("user:", i)
	}
	viaClient := func(policy string) error {
		_, err := c.Take(b.Context(), policy, keys[rand.N(len(keys))], 1)
		return err
	}
	for _, load := range []struct {
		name           string
		callers, takes int // takes per call
		call           func(policy string) error
	}{
		{"client", 64, 1, viaClient},
		{"client-4000", 4000, 1, viaClient},
		{"client-batches", 64, 1000, func(policy string) error {
			requests := make([]client.Request, 1000)
			for i := range requests {
				requests[i] = client.Request{Policy: policy, Key: keys[rand.N(len(keys))]}
			}
			_, err := c.TakeBatch(b.Context(), requests)
			return err
		}},
		{"node", 64, 1, func(policy string) error { // like HTTP, without its cost
			op := wire.Op{Kind: wire.Take, Key: keys[rand.N(len(keys))], Cost: 1}
			requests := []adapter.Request{{Policy: policy, Op: op}}
			return nodes[0].Store().Decide(b.Context(), identity.Admin{}, requests)[0].Err
		}},
	} {
		b.Run(load.name, func(b *testing.B) {
			results := map[string][]float64{}
			for round := 0; b.Loop(); round++ {
				speed, cpu := map[string]float64{}, map[string]float64{}
				for i := range modes {
					mode := modes[(round+i)%len(modes)]
					speed[mode], cpu[mode] = measureCalls(b, load.callers, aftermath, func() error { return load.call(mode) })
				}
				results["strict-takes/s"] = append(results["strict-takes/s"], speed["strict"]*float64(load.takes))
				for _, mode := range modes[1:] {
					results[mode+"-speed"] = append(results[mode+"-speed"], speed[mode]/speed["strict"])
					results[mode+"-cpu"] = append(results[mode+"-cpu"], cpu[mode]/cpu["strict"])
				}
			}
			reportMedians(b, results)
		})
	}
}

func reportMedians(b *testing.B, byUnit map[string][]float64) {
	b.ReportMetric(0, "ns/op")
	for unit, values := range byUnit {
		slices.Sort(values)
		b.ReportMetric(values[len(values)/2], unit)
	}
}

// measureCalls returns the calls per second, and per second of processor time. The latter includes the syncs and
// returned leases that follow the calls.
func measureCalls(b *testing.B, callers int, aftermath time.Duration, call func() error) (perSecond, perCPUSecond float64) {
	const length = 3 * time.Second
	var calls atomic.Int64
	var wg sync.WaitGroup
	start, cpuAtStart := time.Now(), testutil.CPUTime(b)
	for range callers {
		wg.Go(func() {
			for time.Since(start) < length {
				if err := call(); err != nil {
					b.Error(err)
					return
				}
				calls.Add(1)
			}
		})
	}
	wg.Wait()
	perSecond = float64(calls.Load()) / time.Since(start).Seconds()
	time.Sleep(aftermath)
	return perSecond, float64(calls.Load()) / (testutil.CPUTime(b) - cpuAtStart).Seconds()
}
