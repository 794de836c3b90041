//go:build check

package main

import (
	"fmt"
	"testing"
	"time"

	"github.com/rlstore/rlstore/cmd/rlstore/loadgen"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

func TestAKillCountsLateAndUnsentTakes(t *testing.T) {
	o := crowdOutcome{
		seconds: []loadgen.Progress{
			{}, {P99: 80 * time.Millisecond},
			{Denied: 10, P99: 50 * time.Millisecond}, {P99: 5 * time.Millisecond},
		},
		// 20 more takes have failed after the last whole second.
		result:      &loadgen.Result{Denied: 30, Unsent: 100, Latency: loadgen.Latency{Max: 90}},
		connections: 1.5,
	}
	testutil.Equal(t, "the cells", fmt.Sprint(o.cells()), "[130 90 50 1.5]")
}
