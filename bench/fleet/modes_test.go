//go:build check

package main

import (
	"fmt"
	"testing"
	"time"

	"github.com/rlstore/rlstore/internal/test/testutil"
)

func TestLeasedAndSoftAllowAboutWhatStrictDoes(t *testing.T) {
	seed := testutil.Seed(t)
	for _, l := range mainLoads {
		t.Run(l.String(), func(t *testing.T) {
			t.Parallel()
			strict := l.run("strict", seed)
			mostAllowed, mostRequests := map[string]float64{"leased": 1.005, "soft": 1.2}, 1.0
			if l.far {
				mostAllowed["soft"] = 1.5
			}
			if l.perSecond >= 50*float64(l.processes) {
				mostRequests = 0.4
			}
			for mode, most := range mostAllowed {
				a := l.run(mode, seed).over(strict)
				testutil.Between(t, mode+": allowed tokens", a.allowed, 0.95, most)
				testutil.Between(t, mode+": the busiest second", a.busiestSecond, 0, 1.5)
				testutil.Between(t, mode+": the extra gap", max(0, a.extraGap), 0, time.Second)
				testutil.Between(t, mode+": requests", a.requests, 0, mostRequests)
			}
		})
	}
}

func TestSoftSyncsRarelyIfAKeyHasPlentyOrOnlyOneProcess(t *testing.T) {
	for _, l := range []load{
		{limit: "rate: 1200, per: 1s", processes: 10, perSecond: 500},
		{limit: bucket100, processes: 1, perSecond: 500},
	} {
		perSecond := float64(l.run("soft", testutil.Seed(t)).requests) / loadLength.Seconds() / float64(l.processes)
		testutil.Between(t, fmt.Sprint(l, ": a process's requests a second"), perSecond, 2, 3) // the timer makes 2
	}
}
