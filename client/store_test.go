package client_test

import (
	"testing"

	"github.com/rlstore/rlstore/client/rltest"
	"github.com/rlstore/rlstore/internal/adapter"
	"github.com/rlstore/rlstore/internal/wire"
)

func TestDecideChargesPerLimitCosts(t *testing.T) {
	c := rltest.New(t, "{name: llm, limits: [{name: tokens, rate: 100, per: 1h}]}").Client()
	take := wire.Op{Kind: wire.Take, Key: "k", Cost: 1, Costs: wire.NewCosts(map[string]int64{"tokens": 30})}
	got := c.Decide(t.Context(), []adapter.Call{{Policy: "llm", Op: take}})[0]
	if got.Err != nil || got.Remaining != 70 {
		t.Errorf("got %+v, want 70 tokens left", got)
	}
}
