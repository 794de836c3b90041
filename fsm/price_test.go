package fsm

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/policy"
)

// The machine is restored from a snapshot after each step.
func TestEachLimitIsChargedItsOwnCost(t *testing.T) {
	set := policy.NewSet(api.SetInfo{Policy: "p", Limits: []api.LimitInfo{
		{Name: "calls", Algorithm: api.FixedWindow, Rate: 5, Burst: 5, Per: day},
		{Name: "words", Algorithm: api.FixedWindow, Rate: 100, Burst: 100, Per: day, WarnAt: 80},
	}})
	words := func(n int64) api.Costs { return api.NewCosts(map[string]int64{"words": n}) }
	hold := &api.Hold{ID: api.NewHoldID("k", [14]byte{}), TTL: 1000}
	r := newRig(t)
	for _, step := range []struct {
		name string
		op   api.Op
		at   time.Duration
		want string // what is left, then an error or warning
	}{
		{"take", api.Op{Costs: words(30), RequestID: "a"}, 0, "4 70"},
		{"same id, other costs", api.Op{Costs: words(31), RequestID: "a"}, 0, "4 70 request-id-reused"},
		{"denied by one limit", api.Op{Costs: words(71)}, 0, "4 70"},
		{"above the burst", api.Op{Costs: words(101)}, 0, "4 70 cost-exceeds-burst"},
		{"negative cost", api.Op{Costs: words(-1)}, 0, "4 70 invalid-request"},
		{"misspelled limit", api.Op{Costs: api.NewCosts(map[string]int64{"wrods": 1})}, 0, "4 70 invalid-request"},
		{"reserve", api.Op{Kind: api.Reserve, Costs: words(50), Hold: hold}, 0, "3 20"},
		{"extend", api.Op{Kind: api.Extend, Hold: &api.Hold{ID: hold.ID, TTL: 100_000}}, 0, "3 20"},
		{"settle without costs", api.Op{Kind: api.Settle, Cost: 10, Hold: hold}, time.Minute, "3 20 invalid-request"},
		{"settle", api.Op{Kind: api.Settle, Costs: words(10), Hold: hold}, 0, "3 60"},
		{"settle again", api.Op{Kind: api.Settle, Costs: words(10), Hold: hold}, 0, "3 60"},
		{"settle with other costs", api.Op{Kind: api.Settle, Costs: words(11), Hold: hold}, 0, "3 60 already-settled"},
		{"overdraw", api.Op{Costs: words(500), Overdraw: true}, 0, "2 0 warns at 100"},
		{"zero cost skips a limit", api.Op{Costs: words(0)}, 0, "1 0"},
		{"refund", api.Op{Kind: api.Refund, Costs: words(7)}, 0, "2 7"},
		{"next window warns again", api.Op{Costs: words(90)}, day, "4 10 warns at 90"},
	} {
		if !step.op.Kind.OnHold() {
			step.op.Key, step.op.Cost = "k", 1
		}
		b := &api.Batch{Policies: []api.PolicyRef{{Name: "p"}}}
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
