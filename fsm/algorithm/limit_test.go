package algorithm

import (
	"math/rand/v2"
	"testing"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/testutil"
)

func TestATakePassesAfterItsWaitAndNotANanosecondSooner(t *testing.T) {
	r := rand.New(rand.NewPCG(testutil.Seed(t), 0))
	for range 300 {
		rate := 1 + r.Int64N(1000)
		l := Limit{Rate: uint64(rate), Burst: rate, Per: minPer + r.Uint64N(uint64(time.Hour))}
		l.Algorithm = []uint8{api.TokenBucket, api.FixedWindow, api.SlidingWindow}[r.IntN(3)]
		at := Moment{Now: r.Uint64N(maxPer), Wall: r.Int64N(maxPer)}
		level := l.Fresh(at)
		leftAfter := func(d uint64) int64 {
			later := at.ShiftTo(at.Now + d)
			l.Advance(&level, at.Now, later, 0)
			at = later
			return l.Left(level, at.Now)
		}
		for range 100 {
			cost := 1 + r.Int64N(rate)
			wait := l.Wait(level, at, cost)
			if wait > 0 && leftAfter(wait-1) >= cost {
				t.Fatalf("%+v: a take of %d passes before its wait of %d ns is over", l, cost, wait)
			}
			if leftAfter(min(wait, 1)) < cost || !l.Charge(&level, at, cost, 0) {
				t.Fatalf("%+v: a take of %d is denied after its wait of %d ns", l, cost, wait)
			}
		}
	}
}
