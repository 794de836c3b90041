package policy

import (
	"math"
	"testing"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/wire"
)

func TestSoftBoundGrowsWithInstancesAndSyncInterval(t *testing.T) {
	bucket := wire.Limit{Rate: 10, PerNS: int64(time.Second), Burst: 100}
	for _, c := range []struct {
		limit     wire.Limit
		sync      time.Duration
		instances int
		want      int64
	}{
		{bucket, time.Second, 1, 0},
		{bucket, time.Second, 0, 0},
		{bucket, time.Second, 3, 2 * (100 + 20)},
		{bucket, 10 * time.Millisecond, 2, 100 + 1}, // 0.2 tokens flow in, rounded up
		{wire.Limit{Algorithm: wire.FixedWindow, Rate: 7, Burst: 7}, time.Second, 4, 49},
		{wire.Limit{Rate: api.MaxCost, PerNS: 3e9, Burst: api.MaxCost}, time.Minute, 1 << 40, math.MaxInt64},
	} {
		if got := SoftBound(&c.limit, c.sync, c.instances); got != c.want {
			t.Errorf("%+v, %v, %d instances: got %d, want %d", c.limit, c.sync, c.instances, got, c.want)
		}
	}
}
