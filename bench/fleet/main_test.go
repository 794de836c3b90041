//go:build check

package main

import (
	"testing"
	"time"

	"github.com/rlstore/rlstore/internal/test/testutil"
)

func TestASampleOfTheEdgesStandsForTheFleet(t *testing.T) {
	const rate = 4000
	f := fleet{
		seed: testutil.Seed(t), edges: 8, keys: 1000, zipf: 1.1, limit: 1_000_000, roundTrip: 80 * time.Millisecond,
		warmUp: 2 * time.Second, duration: 2 * time.Second,
	}
	for _, edges := range []int{8, 4} {
		f.maxTakes = float64(4 * rate * edges / f.edges)
		r := f.run(rate)
		testutil.Equal(t, "edges simulated", r.edges, edges)
		testutil.Equal(t, "share denied", r.denied, 0)
		testutil.Between(t, "share answered locally", r.local, 0.45, 0.7)
		// Every other take is an operation, and leases add a few.
		testutil.Between(t, "operations per take that waited", r.homeOps/(rate*(1-r.local)), 0.95, 1.6)
	}
}
