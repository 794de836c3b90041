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
