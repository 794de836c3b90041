package fsm

import (
	"bytes"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/policy"
)

// The machine is restored from a snapshot after each step.
func TestCostsPerLimitAndWarnings(t *testing.T) {
	set := policy.NewSet(api.SetInfo{Policy: "p", Limits: []api.LimitInfo{
		{Name: "calls", Algorithm: api.FixedWindow, Rate: 5, Burst: 5, Per: day},
		{Name: "words", Algorithm: api.FixedWindow, Rate: 100, Burst: 100, Per: day, WarnAt: 80},
	}})
	words := func(n int64) api.Costs { return api.NewCosts(map[string]int64{"words": n}) }
	hold := &api.Hold{ID: api.NewHoldID("k", [14]byte{}), TTL: 1000}
	m, slots := NewBuckets(1), api.EvenSlotMap(1)
	if _, err := m.Apply(1, EncodeOwn(0, slots.Version, slots.Ranges)); err != nil {
		t.Fatal(err)
	}
	for i, step := range []struct {
		op   api.Op
		at   time.Duration
		want string // what is left, then an error or warning
	}{
		{api.Op{Costs: words(30), RequestID: "a"}, 0, "4 70"},
		{api.Op{Costs: words(31), RequestID: "a"}, 0, "4 70 request-id-reused"},
		{api.Op{Costs: words(71)}, 0, "4 70"},
		{api.Op{Costs: words(101)}, 0, "4 70 cost-exceeds-burst"},
		{api.Op{Costs: words(-1)}, 0, "4 70 invalid-request"},
		{api.Op{Costs: api.NewCosts(map[string]int64{"wrods": 1})}, 0, "4 70 invalid-request"},
		{api.Op{Kind: api.Reserve, Costs: words(50), Hold: hold}, 0, "3 20"},
		{api.Op{Kind: api.Extend, Hold: &api.Hold{ID: hold.ID, TTL: 100_000}}, 0, "3 20"},
		{api.Op{Kind: api.Settle, Cost: 10, Hold: hold}, time.Minute, "3 20 invalid-request"},
		{api.Op{Kind: api.Settle, Costs: words(10), Hold: hold}, 0, "3 60"},
		{api.Op{Kind: api.Settle, Costs: words(10), Hold: hold}, 0, "3 60"},
		{api.Op{Kind: api.Settle, Costs: words(11), Hold: hold}, 0, "3 60 already-settled"},
		{api.Op{Costs: words(500), Overdraw: true}, 0, "2 0 warns at 100"},
		{api.Op{Costs: words(0)}, 0, "1 0"},
		{api.Op{Kind: api.Refund, Costs: words(7)}, 0, "2 7"},
		{api.Op{Costs: words(90)}, day, "4 10 warns at 90"},
	} {
		if !step.op.Kind.OnHold() {
			step.op.Key, step.op.Cost = "k", 1
		}
		b := &api.Batch{Policies: []api.PolicyRef{{Name: "p"}}}
		b.Add(step.op)
		b.Add(api.Op{Kind: api.Peek, Key: "k"})
		var e EntryWriter
		e.Add(b, []*policy.Set{set})
		applied, err := m.Apply(uint64(i+2), e.Seal(uint64(step.at)))
		if err != nil {
			t.Fatal(err)
		}
		var result, state api.Result
		reply, _ := api.DecodeReply(applied.Replies[0])
		reply.Next(&result)
		reply.Next(&state)
		got := fmt.Sprintf("%d %d %s", state.Limits[0].Remaining, state.Limits[1].Remaining, result.Code)
		for _, e := range applied.Events {
			got += fmt.Sprint("warns at ", e.Used)
		}
		if strings.TrimSpace(got) != step.want {
			t.Errorf("step %d: got %s, want %s", i, got, step.want)
		}
		if err := m.Restore(bytes.NewReader(takeSnapshot(t, m))); err != nil {
			t.Fatal(err)
		}
	}
}
