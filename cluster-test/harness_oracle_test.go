package clustertest

import (
	"fmt"
	"math/big"
	"testing"
	"time"
)

// oracle is a second, naive implementation of one token bucket, in rational numbers. It shares no
// code with the store.
type oracle struct {
	burst *big.Rat
	rate  *big.Rat // tokens per nanosecond
	level *big.Rat
	at    uint64 // cluster time of level
}

func newOracle(rate int64, per time.Duration, burst int64) *oracle {
	b := new(big.Rat).SetInt64(burst)
	return &oracle{burst: b, rate: big.NewRat(rate, int64(per)), level: new(big.Rat).Set(b)}
}

// advance refills the bucket up to now.
func (o *oracle) advance(now uint64) {
	if now <= o.at {
		return
	}
	refill := new(big.Rat).Mul(o.rate, new(big.Rat).SetInt(new(big.Int).SetUint64(now-o.at)))
	o.at = now
	if o.level.Add(o.level, refill); o.level.Cmp(o.burst) > 0 {
		o.level.Set(o.burst)
	}
}

// take charges cost tokens and returns true, or changes nothing if there are fewer.
func (o *oracle) take(cost int64) bool {
	c := new(big.Rat).SetInt64(cost)
	if o.level.Cmp(c) < 0 {
		return false
	}
	o.level.Sub(o.level, c)
	return true
}

// remaining returns how many whole tokens are left.
func (o *oracle) remaining() int64 {
	return new(big.Int).Quo(o.level.Num(), o.level.Denom()).Int64()
}

func TestTheOracleMatchesValuesCalculatedByHand(t *testing.T) {
	o := newOracle(3, time.Second, 10)
	for i, step := range []struct {
		at   uint64 // ns
		cost int64
		want string // allowed, remaining
	}{
		{0, 8, "true 2"},
		{0, 3, "false 2"},
		{333_333_333, 3, "false 2"},
		{333_333_334, 3, "true 0"},
		{5_000_000_000, 10, "true 0"},
		{9_000_000_000, 1, "true 9"},
	} {
		o.advance(step.at)
		if got := fmt.Sprint(o.take(step.cost), o.remaining()); got != step.want {
			t.Errorf("step %d: got %s, want %s", i, got, step.want)
		}
	}
}
