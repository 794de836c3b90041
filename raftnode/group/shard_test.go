package group

import (
	"testing"

	"github.com/rlstore/rlstore/fsm"
	"github.com/rlstore/rlstore/internal/testutil"
)

func TestAnIdleShardTicksOnlyIfThatChangesSomething(t *testing.T) {
	const now, format = tickAfter, 2
	for name, tt := range map[string]struct {
		stats fsm.Stats
		want  bool
	}{
		"empty":              {fsm.Stats{Format: format}, false},
		"in an older format": {fsm.Stats{Format: format - 1, Stamp: now}, true},
		"not idle for long":  {fsm.Stats{Format: format, Stamp: 1, Buckets: 1}, false},
		"with a bucket":      {fsm.Stats{Format: format, Buckets: 1}, true},
		"with a request id":  {fsm.Stats{Format: format, DedupIDs: 1}, true},
		"with a session":     {fsm.Stats{Format: format, Sessions: 1}, true},
		"with a hold":        {fsm.Stats{Format: format, Holds: 1}, true},
		"with a settled one": {fsm.Stats{Format: format, Settled: 1}, true},
	} {
		testutil.Equal(t, name, needsTick(tt.stats, now, format), tt.want)
	}
}
