package server

import (
	"testing"
	"time"

	"github.com/rlstore/rlstore/api"
)

func TestInMemoryEnforcesExternalLimits(t *testing.T) {
	store, err := InMemory()
	if err != nil {
		t.Fatal(err)
	}
	hourly := api.LimitInfo{Algorithm: api.TokenBucket, Rate: 1, Per: int64(time.Hour), Burst: 1}
	take := api.Call{Policy: api.External(api.EnvoyPolicy, hourly), Op: api.Op{Kind: api.Take, Key: "k", Cost: 1}}
	for i, want := range []bool{true, false} {
		if got := store.Decide(t.Context(), []api.Call{take})[0]; got.Err != nil || got.Allowed != want {
			t.Errorf("take %d: got %+v, want Allowed = %v", i, got, want)
		}
	}
}
