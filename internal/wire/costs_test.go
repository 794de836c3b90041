package wire

import (
	"testing"

	"github.com/rlstore/rlstore/api"
)

func TestCostsFallBackOnlyForUnnamedLimits(t *testing.T) {
	const fallback = 7
	costs := NewCosts(map[string]int64{"input": api.MaxCost, "free": 0})
	for limit, want := range map[string]int64{"input": api.MaxCost, "free": 0, "in": fallback} {
		if got := costs.Of(limit, fallback); got != want {
			t.Errorf("the cost for %s is %d, want %d", limit, got, want)
		}
	}
}

// A log may contain such costs, so rejecting them would need a new format.
func TestCostsMayBeUnsortedAndTheFirstOfARepeatedNameCounts(t *testing.T) {
	one := func(name string, cost int64) Costs { return NewCosts(map[string]int64{name: cost}) }
	op := Op{Kind: Take, Key: "k", Cost: 1, Costs: one("b", 2) + one("a", 3) + one("b", 4)}
	if err, a, b := op.Check(), op.Costs.Of("a", 0), op.Costs.Of("b", 0); err != nil || a != 3 || b != 2 {
		t.Errorf("got the error %v and the costs a=%d b=%d, want no error and a=3 b=2", err, a, b)
	}
}
