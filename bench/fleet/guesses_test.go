//go:build check

package main

import (
	"math/rand/v2"
	"testing"
	"time"

	"github.com/rlstore/rlstore/internal/test/testutil"
)

// Each case fails without the rules of package membucket that it names. Some gain less than the spread between two
// seeds, so the seed is fixed.
func TestEachGuessPaysOff(t *testing.T) {
	type figure func(o, strict outcome) float64
	allowed := func(o, strict outcome) float64 { return o.over(strict).allowed }
	busiest := func(o, strict outcome) float64 { return o.over(strict).busiestSecond }
	requests := func(o, strict outcome) float64 { return o.over(strict).requests }
	denied := func(o, strict outcome) float64 { return max(0, o.denied-strict.denied) }
	ten := func(limit string, perSecond float64) load {
		return load{limit: limit, processes: 10, perSecond: perSecond}
	}
	far := load{limit: fixed100, processes: 10, perSecond: 500, far: true}
	mixed := load{limit: fixed100, processes: 10, perSecond: 500, maxCost: 10}
	thin := load{limit: fixed100, processes: 30, perSecond: 200}
	farCalm := load{limit: fixed100, processes: 3, perSecond: 80, steady: true, far: true}
	lone := load{limit: sliding100, processes: 1, perSecond: 80, steady: true}
	for _, tc := range []struct {
		mode, rule  string
		load        load
		figure      figure
		least, most float64
	}{
		{"soft", "counts what the others have not synced", far, allowed, 1, 1.17},
		{"soft", "foresees a shortage", far, busiest, 1, 1.55},
		{"soft", "syncs after a guessed denial, and draws lots", mixed, allowed, 1, 1.24},
		{"soft", "syncs after a pause", thin, allowed, 1, 1.17},
		{"soft", "learns nothing from an empty window", ten(sliding100, 500), allowed, 0.97, 1.11},
		{"soft", "syncs a low sliding window often", ten(sliding500, 500), denied, 0, 0.06},
		{"soft", "syncs any sliding window several times", lone, denied, 0, 0},
		{"soft", "sees no shortage if the window ends first", ten(fixed500, 500), denied, 0, 0.005},
		{"soft", "leaves the end of a window to early syncs", ten(fixed100, 500), requests, 0, 0.18},
		{"leased", "ends small leases with their window", ten(fixed500, 500), allowed, 0.98, 1},
		{"leased", "does so only if tokens are scarce", ten(fixed1000, 300), requests, 0, 0.15},
		{"leased", "does so only if the store is near", farCalm, requests, 0, 0.32},
		{"leased", "asks for several gathered tokens", ten(bucket100, 500), requests, 0, 0.305},
		{"leased", "gathers no more than fits", ten(bucket100+", burst: 10", 500), allowed, 0.97, 1.005},
	} {
		t.Run(tc.mode+" "+tc.rule, func(t *testing.T) {
			t.Parallel()
			got := tc.figure(tc.load.run(tc.mode, 1), tc.load.run("strict", 1))
			testutil.Between(t, tc.load.String(), got, tc.least, tc.most)
		})
	}
}

func TestAFirstUseWindowDeniesNobodyAtFourFifthsOfItsLimit(t *testing.T) {
	for _, mode := range []string{"leased", "soft"} {
		for _, processes := range []int{1, 3} {
			l := load{limit: first100, processes: processes, perSecond: 80, steady: true}
			var most float64
			if mode == "leased" && processes > 1 { // rarely, others hold the last tokens
				most = 0.005
			}
			testutil.Between(t, mode+": denied of "+l.String(), l.run(mode, testutil.Seed(t)).denied, 0, most)
		}
	}
}

func TestSoftDoesNotMistakeALargeTakeForAFlood(t *testing.T) {
	l := load{limit: fixed1000, processes: 2, perSecond: 60, job: 800}
	testutil.Equal(t, "denied single takes", l.run("soft", testutil.Seed(t)).denied, 0)
}

// Each window gets 70 to 100% of its limit, so strict would deny nothing.
func TestSoftRarelyDeniesBurstsWithinTheLimit(t *testing.T) {
	seed := testutil.Seed(t)
	rng := rand.New(rand.NewPCG(seed, 1))
	var all []*edge
	for processes := 2; processes <= 6; processes++ {
		w := worldWith("soft", fixed1000, seed)
		edges := make([]*edge, processes)
		for i := range edges {
			edges[i] = w.newEdge(8 * time.Millisecond)
		}
		for range 20 {
			for left := 700 + rng.IntN(301); left > 0; {
				e := edges[rng.IntN(processes)]
				start := time.Duration(rng.IntN(900)) * time.Millisecond
				for i := range min(left, 1+rng.IntN(150)) {
					w.after(start+time.Duration(i)*time.Millisecond/2, func() { e.take("k", 1) })
					left--
				}
			}
			w.run(time.Second)
		}
		all = append(all, edges...)
	}
	c := collect(all)
	t.Logf("denied: %.3f%%", 100*c.share(c.denied))
	testutil.Between(t, "the share of denied takes", c.share(c.denied), 0, 0.0015)
}
