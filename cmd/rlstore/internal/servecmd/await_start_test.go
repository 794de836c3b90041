package servecmd

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/rlstore/rlstore/internal/test/testutil"
)

// If the wait fails, systemd kills the node. The tests in deploy run the unit's commands with real nodes.
func TestOnlyANodeThatExitsFailsItsStart(t *testing.T) {
	const never = time.Hour
	for name, tt := range map[string]struct {
		answersAt, exitsAt, wantEnd time.Duration
		wantError                   bool
	}{
		"a quick start":  {0, never, time.Second, false},
		"a slow start":   {never, never, startPatience, false},
		"a mistake":      {never, 0, time.Second, true},
		"a late mistake": {never, 8 * time.Second, 8 * time.Second, true},
	} {
		synctest.Test(t, func(t *testing.T) {
			start := time.Now()
			err := awaitStart(
				func() bool { return time.Since(start) >= tt.answersAt },
				func() bool { return time.Since(start) < tt.exitsAt })
			testutil.Equal(t, name+" fails", err != nil, tt.wantError)
			testutil.Equal(t, "the wait for "+name, time.Since(start), tt.wantEnd)
		})
	}
}
