package memnode

import (
	"testing"
	"time"

	"github.com/rlstore/rlstore/internal/pipeline/adapter"
	"github.com/rlstore/rlstore/internal/test/identity"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/internal/wire"
)

func TestAStoreEnforcesExternalLimits(t *testing.T) {
	store, err := NewStore()
	testutil.Must(t, err)
	hourly := wire.Limit{Algorithm: wire.TokenBucket, Rate: 1, PerNS: int64(time.Hour), Burst: 1}
	policy := wire.ExternalName(wire.EnvoyPolicy, hourly)
	take := adapter.Request{Policy: policy, Op: wire.Op{Kind: wire.Take, Key: "k", Cost: 1}}
	for i, want := range []bool{true, false} {
		got := store.Decide(t.Context(), identity.Admin{}, []adapter.Request{take})[0]
		if got.Err != nil || got.Allowed != want {
			t.Errorf("take %d: got %+v, want Allowed = %v", i, got, want)
		}
	}
}
