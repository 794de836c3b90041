package limiter

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/wire"
	"github.com/rlstore/rlstore/limiter/delivery"
)

func TestAnOverloadNamesItsCause(t *testing.T) {
	const ms = time.Millisecond
	for _, tc := range []struct {
		name           string
		every, wait    time.Duration
		promotedInFour int
		pool           bool
		want           []api.Overload
	}{
		{"short waits", 10 * ms, ms, 4, false, nil},
		{"waits for a few commits", 2 * ms, 4 * ms, 1, false, nil},
		{"a stall", time.Second, time.Second, 4, false, nil},
		{"many keys", 10 * ms, 10 * ms, 1, false, []api.Overload{{Shard: 2}}},
		{"one key", 10 * ms, 10 * ms, 3, false, []api.Overload{{Shard: 2, Key: "hot", Policy: "api", Percent: 75}}},
		{"a pool", 10 * ms, 10 * ms, 1, true, []api.Overload{{Shard: 2, Key: "hot", Policy: "api", Pool: true, Percent: 100}}},
	} {
		m := loadMonitor{leastCommitTime: func() time.Duration { return ms }}
		var now time.Duration
		set := &policy.Set{LimitSet: wire.LimitSet{Policy: "api"}}
		if tc.pool {
			set.PoolLimits = 1
		}
		for i := 0; now <= loadWindow; i, now = i+1, now+tc.every {
			op := wire.Op{Kind: wire.Take, Key: fmt.Sprint("k", i), Cost: 1}
			if i%4 < tc.promotedInFour {
				op.Key = "hot"
			}
			part := &delivery.Part{Destination: delivery.Destination{Shard: 2}, SlotMapVersion: 1, Batch: &wire.Batch{}}
			part.Add(&op, set, []wire.PolicyRef{{Name: "api"}})
			m.sample(part, now, now+tc.wait)
		}
		if got := m.report(now, 1).Overloads; !slices.Equal(got, tc.want) {
			t.Errorf("%s: got %+v, want %+v", tc.name, got, tc.want)
		}
		if m.report(now, 2).Overloads != nil || m.report(now+reportOverloadFor, 1).Overloads != nil {
			t.Errorf("%s: the overload is still reported after a split, or after it has ended", tc.name)
		}
	}
}
