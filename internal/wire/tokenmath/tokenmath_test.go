package tokenmath

import (
	"math"
	"math/big"
	"math/rand/v2"
	"testing"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

// TestInflowIsExact compares the results with math/big.
func TestInflowIsExact(t *testing.T) {
	rng := rand.New(rand.NewPCG(testutil.Seed(t), 0))
	number := func(most uint64) uint64 { return 1 + rng.Uint64()>>rng.IntN(64)%most }
	n := func(x uint64) *big.Int { return new(big.Int).SetUint64(x) }
	saturated := func(x *big.Int) uint64 {
		if !x.IsUint64() {
			return math.MaxUint64
		}
		return x.Uint64()
	}
	for range 200_000 {
		rate, per := number(math.MaxInt64), number(math.MaxInt64)
		x, frac := number(math.MaxUint64), rng.Uint64N(per)

		units := new(big.Int).Mul(n(rate), n(x))
		want, rest := new(big.Int).DivMod(units.Add(units, n(frac)), n(per), new(big.Int))
		if !want.IsUint64() {
			rest = n(0)
		}
		if tokens, left := Inflow(rate, per, x, frac); tokens != saturated(want) || left != rest.Uint64() {
			t.Fatalf("Inflow(%d, %d, %d, %d) = %d, %d, want %v, %v", rate, per, x, frac, tokens, left, want, rest)
		}

		units.Mul(n(x), n(per)).Sub(units, n(frac))
		want.Div(units.Add(units, n(rate-1)), n(rate))
		if nanos := InflowTime(rate, per, x, frac); nanos != saturated(want) {
			t.Fatalf("InflowTime(%d, %d, %d, %d) = %d, want %v", rate, per, x, frac, nanos, want)
		}
	}
}

func TestTighterIsExact(t *testing.T) {
	rng := rand.New(rand.NewPCG(testutil.Seed(t), 0))
	for range 100_000 {
		burst, other := 1+rng.Int64N(api.MaxCost)>>rng.IntN(53), 1+rng.Int64N(api.MaxCost)>>rng.IntN(53)
		tokens := burst - rng.Int64N(2*api.MaxCost)>>rng.IntN(54)
		left := new(big.Rat).Mul(big.NewRat(tokens, burst), big.NewRat(other, 1)) // of the other burst
		down := new(big.Int).Div(left.Num(), left.Denom()).Int64()
		for _, otherTokens := range []int64{down - 1, down, down + 1, -down} {
			want := left.Cmp(big.NewRat(otherTokens, 1)) < 0
			if got := Tighter(tokens, burst, otherTokens, other); got != want {
				t.Fatalf("Tighter(%d, %d, %d, %d) = %t, want %t", tokens, burst, otherTokens, other, got, want)
			}
		}
	}
}
