package replica

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestOnlyASpareFollowerPausesAndItStaysCaughtUp(t *testing.T) {
	const stored = 100
	for _, tt := range []struct {
		name                      string
		committed, perMillisecond uint64
		want                      time.Duration
	}{
		{"the commit needs this follower", stored - 1, 0, 0},
		{"it is catching up", stored + spareLag, 0, 0},
		{"the shard is idle, or the other follower has stalled", stored, 0, sparePause},
		{"entries come quickly", stored, spareLag / 2, 2 * time.Millisecond},
	} {
		synctest.Test(t, func(t *testing.T) {
			start := time.Now()
			pauseIfSpare(stored, func() uint64 { return tt.committed + tt.perMillisecond*uint64(time.Since(start).Milliseconds()) })
			if got := time.Since(start); got != tt.want {
				t.Errorf("%s: paused for %v, want %v", tt.name, got, tt.want)
			}
		})
	}
}
