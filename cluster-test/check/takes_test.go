package check

import (
	"testing"
	"time"

	"github.com/rlstore/rlstore/api"
)

func TestTakesFindsWrongAnswers(t *testing.T) {
	policy := api.Policy{Name: "p", Revision: 1, Limits: []api.Limit{{Rate: 1, Per: api.Duration(time.Second), Burst: 3}}}
	// One take of 2 tokens per second: 3-2=1, 1+1-2=0, denied with 1 left, 1+1-2=0.
	correct := func() *History {
		h := &History{Edits: []Edit{{Name: "p", Policy: &policy, Outcome: Done}}}
		for i, remaining := range []int64{1, 0, 1, 0} {
			at := int64(i+1) * 1e9
			h.Ops = append(h.Ops, Op{Kind: Take, Policy: "p", Key: "k", Cost: 2, Call: at, Return: at + 1e7, Outcome: Done})
			h.Ops[i].Answer = &Answer{
				Allowed: i != 2, Limit: 3, Remaining: remaining, ResetAfterMS: 1000 * (3 - remaining), Revision: 1,
				Commit: &api.Commit{Shard: 1, Index: uint64(10 * i), TimeNS: uint64(at)},
			}
		}
		h.Ops[2].Answer.RetryAfterMS = 1000
		return h
	}
	if err := Takes(correct(), 0).Err(); err != nil {
		t.Fatalf("a correct history: %v", err)
	}
	for _, test := range []struct {
		name   string
		want   Kind
		change func(h *History)
	}{
		{"a denied take is allowed", WrongAnswer, func(h *History) { h.Ops[2].Answer.Allowed = true }},
		{"an allowed take is denied", WrongAnswer, func(h *History) { h.Ops[3].Answer.Allowed = false }},
		{"a charge is lost", WrongAnswer, func(h *History) { h.Ops[1].Answer.Remaining += 2 }},
		{"a charge has no take", WrongAnswer, func(h *History) { h.Ops = h.Ops[1:] }},
		{"a place is used twice", OnePlaceTwice, func(h *History) { h.Ops[2].Answer.Commit = h.Ops[1].Answer.Commit }},
		{"the log is not in real order", OrderInverted, func(h *History) { h.Ops[2].Call, h.Ops[2].Return = 0, 1 }},
		{"cluster time goes back", TimeWentBack, func(h *History) { h.Ops[3].Answer.Commit.TimeNS = 3e9 - 1 }},
		{"cluster time runs ahead", TimeRanAhead, func(h *History) { h.Ops[3].Answer.Commit.TimeNS += 2e7 }},
	} {
		h := correct()
		test.change(h)
		if r := Takes(h, 0); r.ByKind[test.want] == 0 {
			t.Errorf("%s: got %v, want %s", test.name, r.Err(), test.want)
		}
	}
}
