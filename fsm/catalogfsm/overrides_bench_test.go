package catalogfsm

import (
	"flag"
	"fmt"
	"runtime"
	"testing"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/header"
	"github.com/rlstore/rlstore/internal/policy/policydoc"
)

var overrideCount = flag.Int("overrides", 10_000, "how many overrides the benchmarks load")

// customers has the writes for the ith customer of each sort. They suit every format from 6 on.
var customers = map[string]func(i int) api.Override{
	"plan": func(int) api.Override { return api.Override{Plan: "pro", StartsOn: 17} },
	"ending": func(int) api.Override {
		renewal := time.Date(2026, 5, 3, 0, 0, 0, 0, time.UTC).UnixNano()
		return api.Override{Plan: "pro", TTL: 1, Until: fmt.Sprint(renewal), Then: &api.Override{Plan: "free"}}
	},
	"limits":   func(int) api.Override { return customLimits(0) },
	"distinct": customLimits,
	"boost": func(int) api.Override {
		o := customLimits(0)
		o.TTL = api.Duration(time.Hour)
		return o
	},
}

func customLimits(i int) api.Override {
	return api.Override{Limits: []api.Limit{
		{Name: "s", Algorithm: api.AlgorithmTokenBucket, Rate: 70, Per: api.Duration(time.Second), Burst: 70},
		{Name: "m", Algorithm: api.AlgorithmFixedWindow, Rate: 1000 + int64(i), Per: api.Month},
	}}
}

// customerLog returns the entries that give a policy its overrides.
func customerLog(tb testing.TB, sort string) [][]byte {
	doc, _ := policydoc.Parse([]byte(oldPolicy), "p")
	doc.Anonymous = nil
	first := &Init{ClusterID: "c", SlotMap: api.EvenSlotMap(1), Format: header.Newest, Secret: make([]byte, 16)}
	entries := [][]byte{encode(tb, 1, Command{Init: first}), encode(tb, 1, Command{PutPolicy: &PutPolicy{Policy: doc}})}
	clock := Clock{Wall: time.Date(2026, 5, 1, 0, 0, 0, 0, time.UTC).UnixNano()}
	for from := 0; from < *overrideCount; from += api.MaxOverrideEdit {
		edit := &EditOverrides{Policy: "p", Clock: clock}
		for i := from; i < min(from+api.MaxOverrideEdit, *overrideCount); i++ {
			o := customers[sort](i)
			o.Key = fmt.Sprint("customer:", i)
			edit.Put = append(edit.Put, o)
		}
		entries = append(entries, encode(tb, 1, Command{EditOverrides: edit}))
	}
	return entries
}

func replay(tb testing.TB, entries [][]byte) *Machine {
	m := New()
	for i, entry := range entries {
		if res, err := m.Apply(uint64(i+1), entry); err != nil || res.Err != nil {
			tb.Fatal(err, res)
		}
	}
	return m
}

func liveHeap() float64 {
	runtime.GC()
	runtime.GC() // package unique needs a second cycle
	var stats runtime.MemStats
	runtime.ReadMemStats(&stats)
	return float64(stats.HeapAlloc)
}

func BenchmarkCustomers(b *testing.B) {
	for sort := range customers {
		b.Run(sort, func(b *testing.B) {
			entries := customerLog(b, sort)
			before := liveHeap()
			m := replay(b, entries)
			heap := liveHeap() - before
			file := takeSnapshot(b, m)
			run := func(name string, f func()) {
				b.Run(name, func(b *testing.B) {
					for b.Loop() {
						f()
					}
					b.ReportMetric(heap/float64(*overrideCount), "heap-B/override")
				})
			}
			run("write", func() { replay(b, entries) })
			run("save", func() { takeSnapshot(b, m) })
			run("load", func() { loadSnapshot(b, file) })
			p := m.View().Policy("p")
			run("take", func() { p.LimitsFor("customer:7") })
			run("stranger", func() { p.LimitsFor("stranger:7") })
		})
	}
}
