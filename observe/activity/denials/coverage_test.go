package denials

import (
	"context"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

func TestTheRecordKnowsItsGaps(t *testing.T) {
	stop := func(l *Log, diskLow bool) {
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		l.Run(ctx, func() bool { return diskLow }, func() []string { return nil }, time.Now, slog.Default())
	}
	coverageOf := func(l *Log) string { return filepath.Join(l.dir, coverageFile) }
	for name, tt := range map[string]struct {
		then func(l *Log) error
		want string
	}{
		"clean stop":  {func(l *Log) error { stop(l, false); return nil }, ""},
		"upgrade":     {func(l *Log) error { stop(l, false); return os.Remove(coverageOf(l)) }, ""},
		"crash":       {func(*Log) error { return nil }, "did not stop cleanly"},
		"full disk":   {func(l *Log) error { stop(l, true); return nil }, "did not stop cleanly"},
		"power cut":   {func(l *Log) error { return os.Truncate(coverageOf(l), 0) }, "did not stop cleanly"},
		"off":         {func(l *Log) error { stop(l, false); return MarkOff(l.dir) }, "--denials-size off"},
		"wiped":       {func(l *Log) error { stop(l, false); return os.RemoveAll(l.dir) }, "has no record"},
		"files wiped": {func(l *Log) error { stop(l, false); return os.Remove(l.path(file{})) }, "has no record"},
		"wiped while running": {func(l *Log) error {
			stop(l, false)
			defer stop(l, false)
			l.deny(0, "k")
			return os.RemoveAll(l.dir)
		}, "has no record"},
	} {
		t.Run(name, func(t *testing.T) {
			l := NewLog(t.TempDir(), 1<<20)
			testutil.Must(t, l.Open(time.Now(), true))
			l.deny(0, "k")
			testutil.Must(t, tt.then(l))
			for range 2 { // a gap outlasts restarts
				l = NewLog(l.dir, l.maxBytes)
				testutil.Must(t, l.Open(time.Now(), false))
				got := strings.Join(l.Gaps("n1", api.DenialQuery{}), "\n")
				if !strings.Contains(got, tt.want) || (got == "") != (tt.want == "") || strings.Contains(got, "\n") {
					t.Errorf("got %q, want %q", got, tt.want)
				}
				stop(l, false)
			}
			if got := l.Gaps("n1", api.DenialQuery{Since: time.Now().Add(time.Second)}); got != nil {
				t.Errorf("a later period has the gaps %q", got)
			}
		})
	}
}
