package wire

import (
	"slices"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/wire/formats"
)

// Algorithm is how a limit counts tokens.
type Algorithm uint8

// The values of [Algorithm].
const (
	TokenBucket    Algorithm = 0
	FixedWindow    Algorithm = 1
	SlidingWindow  Algorithm = 2
	Concurrency    Algorithm = 3
	FirstUseWindow Algorithm = 4
)

// Traits are the properties of an algorithm. Code asks for a trait instead of comparing algorithms, so that a new
// algorithm needs only a row in [Algorithms] and its arithmetic in package fsm/algorithm.
type Traits struct {
	Name   string // in policies
	Format uint8  // the first format that has the algorithm

	// Exactly one of these three is set.
	Refills bool // tokens flow back steadily, up to a burst
	Window  bool // at most rate tokens count at a time, and each stops counting at once
	Permits bool // it counts permits instead of tokens, so it has a max and no rate

	Resets   bool // all tokens come back when its window ends
	Calendar bool // its windows follow the policy's time zone, and can be months
	External bool // Envoy rules and Redis commands can use it
}

// Algorithms has the traits of each [Algorithm]. Only tests change it.
var Algorithms = [...]Traits{
	TokenBucket: {Name: api.AlgorithmTokenBucket, Format: formats.First, Refills: true, External: true},
	FixedWindow: {
		Name: api.AlgorithmFixedWindow, Format: formats.First, Window: true, Resets: true, Calendar: true, External: true,
	},
	SlidingWindow: {Name: api.AlgorithmSlidingWindow, Format: formats.First, Window: true},
	Concurrency:   {Name: api.AlgorithmConcurrency, Format: formats.First, Permits: true},
	FirstUseWindow: {
		Name: api.AlgorithmFirstUseWindow, Format: formats.FirstUseWindows.Since(), Window: true, Resets: true,
	},
}

// Traits returns the properties of a. An unknown algorithm has none.
func (a Algorithm) Traits() Traits {
	if int(a) >= len(Algorithms) {
		return Traits{}
	}
	return Algorithms[a]
}

// CountsPermits is like a.Traits().Permits, but copies nothing. Every take asks it.
func (a Algorithm) CountsPermits() bool { return int(a) < len(Algorithms) && Algorithms[a].Permits }

// ForClients returns the nearest algorithm that clients of any version know. They would take an unknown one for a
// token bucket, and refill it.
func (a Algorithm) ForClients() Algorithm {
	if a == FirstUseWindow {
		return FixedWindow
	}
	return a
}

// AlgorithmNamed returns the algorithm with this name in policies. An unknown name counts as the default.
func AlgorithmNamed(name string) Algorithm {
	return Algorithm(max(0, slices.IndexFunc(Algorithms[:], func(t Traits) bool { return t.Name == name })))
}

// TraitsOf returns the properties of the algorithm of a policy's limit.
func TraitsOf(l api.Limit) Traits { return AlgorithmNamed(l.Algorithm).Traits() }
