package load

import (
	"fmt"
	"math"
	"math/rand/v2"
	"strings"
)

// Distributions of the keys.
const (
	Uniform = "uniform" // all keys are equally likely
	Zipf    = "zipf"    // the n-th key is n^0.99 times less likely than the first, as in YCSB
	One     = "one"     // a single key
)

const (
	keyBytes = 20
	maxKeys  = 100_000_000 // 2 GB
)

// keySet holds all keys in one string, so that takes don't allocate.
type keySet string

func makeKeys(n int) keySet {
	var b strings.Builder
	b.Grow(n * keyBytes)
	for i := range n {
		fmt.Fprintf(&b, "bench:key:%010d", i)
	}
	return keySet(b.String())
}

// at returns the i-th key.
func (k keySet) at(i int) string { return string(k[i*keyBytes : (i+1)*keyBytes]) }

// distribution is a distribution of n keys.
type distribution struct {
	kind string
	n    int
	zipf zipf
}

func newDistribution(kind string, n int) distribution {
	s := distribution{kind: kind, n: n}
	if kind == Zipf {
		s.zipf = newZipf(n)
	}
	return s
}

// picker returns a function that picks the index of a random key. The same seed and stream give the same
// sequence.
func (s *distribution) picker(seed, stream uint64) func() int {
	r := rand.New(rand.NewPCG(seed, stream))
	switch s.kind {
	case One:
		return func() int { return 0 }
	case Zipf:
		return func() int { return s.zipf.rank(r.Float64()) }
	}
	return func() int { return r.IntN(s.n) }
}

// theta is YCSB's Zipf exponent. With 100,000 keys, one take in thirteen uses the first key.
const theta = 0.99

// zipf converts uniform random numbers to keys in constant time. See Gray et al., "Quickly generating
// billion-record synthetic databases", 1994.
type zipf struct {
	n                 float64
	zetaN, alpha, eta float64
}

func newZipf(n int) zipf {
	zeta := 0.0
	for i := range n {
		zeta += math.Pow(float64(i+1), -theta)
	}
	z := zipf{n: float64(n), zetaN: zeta, alpha: 1 / (1 - theta)}
	z.eta = (1 - math.Pow(2/z.n, 1-theta)) / (1 - (1+math.Pow(0.5, theta))/zeta)
	return z
}

// rank returns the index of the key for u, where 0 <= u < 1. Key 0 is the most likely.
func (z *zipf) rank(u float64) int {
	uz := u * z.zetaN
	switch {
	case uz < 1:
		return 0
	case uz < 1+math.Pow(0.5, theta):
		return 1
	}
	return min(int(z.n*math.Pow(z.eta*u-z.eta+1, z.alpha)), int(z.n)-1)
}
