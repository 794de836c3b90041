package fsm

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/wire"
)

// The machine is restored from a snapshot after each step.
func TestEachLimitIsChargedItsOwnCost(t *testing.T) {
	set := policy.NewSet(wire.SetInfo{Policy: "p", Limits: []wire.LimitInfo{
		{Name: "calls", Algorithm: wire.FixedWindow, Rate: 5, Burst: 5, PerNS: day},
		{Name: "words", Algorithm: wire.FixedWindow, Rate: 100, Burst: 100, PerNS: day, WarnAt: 80},
	}})
	words := func(n int64) wire.Costs { return wire.NewCosts(map[string]int64{"words": n}) }
	hold := &wire.Hold{ID: wire.NewHoldID("k", [14]byte{}), TTLMS: 1000}
	r := newRig(t)
	for _, step := range []struct {
		name string
		op   wire.Op
		at   time.Duration
		want string // what is left, then an error or warning
	}{
		{"take", wire.Op{Costs: words(30), RequestID: "a"}, 0, "4 70"},
		{"same id, other costs", wire.Op{Costs: words(31), RequestID: "a"}, 0, "4 70 request-id-reused"},
		{"denied by one limit", wire.Op{Costs: words(71)}, 0, "4 70"},
		{"above the burst", wire.Op{Costs: words(101)}, 0, "4 70 cost-exceeds-burst"},
		{"negative cost", wire.Op{Costs: words(-1)}, 0, "4 70 invalid-request"},
		{"misspelled limit", wire.Op{Costs: wire.NewCosts(map[string]int64{"wrods": 1})}, 0, "4 70 invalid-request"},
		{"reserve", wire.Op{Kind: wire.Reserve, Costs: words(50), Hold: hold}, 0, "3 20"},
		{"extend", wire.Op{Kind: wire.Extend, Hold: &wire.Hold{ID: hold.ID, TTLMS: 100_000}}, 0, "3 20"},
		{"settle without costs", wire.Op{Kind: wire.Settle, Cost: 10, Hold: hold}, time.Minute, "3 20 invalid-request"},
		{"settle", wire.Op{Kind: wire.Settle, Costs: words(10), Hold: hold}, 0, "3 60"},
		{"settle again", wire.Op{Kind: wire.Settle, Costs: words(10), Hold: hold}, 0, "3 60"},
		{"settle with other costs", wire.Op{Kind: wire.Settle, Costs: words(11), Hold: hold}, 0, "3 60 already-settled"},
		{"overdraw", wire.Op{Costs: words(500), Overdraw: true}, 0, "2 0 warns at 100"},
		{"zero cost skips a limit", wire.Op{Costs: words(0)}, 0, "1 0"},
		{"refund", wire.Op{Kind: wire.Refund, Costs: words(7)}, 0, "2 7"},
		{"next window warns again", wire.Op{Costs: words(90)}, day, "4 10 warns at 90"},
	} {
		if !step.op.Kind.ActsOnHold() {
			step.op.Key, step.op.Cost = "k", 1
		}
		b := &wire.Batch{Policies: []wire.PolicyRef{{Name: "p"}}}
		b.Add(step.op)
		b.Add(peek("k"))
		results, _ := r.applyBatch(uint64(step.at), b, set)
		result, state := results[0], results[1]
		got := fmt.Sprintf("%d %d %s", state.Limits[0].Remaining, state.Limits[1].Remaining, result.Code)
		for _, e := range r.last.Events {
			got += fmt.Sprint("warns at ", e.Used)
		}
		if strings.TrimSpace(got) != step.want {
			t.Errorf("%s: got %q, want %q", step.name, got, step.want)
		}
		r.restart()
	}
}
