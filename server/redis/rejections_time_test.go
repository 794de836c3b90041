package redis

import (
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rlstore/rlstore/internal/test/testutil"
)

func TestRejectionsDoNotFloodTheLogAndTheirWarningEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log strings.Builder
		rs, logger := NewRejections(), slog.New(slog.NewTextHandler(&log, nil))
		for minute := 1; minute <= 2; minute++ {
			for i := range 100 {
				rs.add(logger, refused{reason: reasonScript, script: fmt.Sprint(i)})
			}
			testutil.Equal(t, "lines in the log", strings.Count(log.String(), "\n"), 10*minute)
			time.Sleep(time.Minute)
		}
		time.Sleep(8 * time.Minute)
		testutil.Equal(t, "warnings after 9 minutes", len(rs.Warnings()), 1)
		time.Sleep(time.Minute)
		testutil.Equal(t, "warnings after 10 minutes", len(rs.Warnings()), 0)
	})
}
