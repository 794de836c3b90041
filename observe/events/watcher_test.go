package events

import (
	"strings"
	"testing"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

func TestAStartingNodeReportsNewWarningsButNotReplayedOnes(t *testing.T) {
	var keys []string
	w := NewWatcher(func(e api.Event) { keys = append(keys, e.Key) })
	w.ReportEntry([]api.Event{{Type: api.EventWarning, Key: "replayed"}}, time.Now().Add(-time.Minute))
	w.ReportEntry([]api.Event{{Type: api.EventWarning, Key: "new"}}, time.Now().Add(time.Millisecond))
	testutil.Equal(t, "the keys with warnings", strings.Join(keys, ", "), "new")
}
