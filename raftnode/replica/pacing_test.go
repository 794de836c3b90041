package replica

import (
	"bytes"
	"io"
	"testing"
	"testing/synctest"
	"time"
)

func TestACopyIsSlowAndDelaysSnapshotsOnlyForAWhile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var tr transport
		start := time.Now()
		r := tr.throttle(bytes.NewReader(make([]byte, copyRate)), copyRate)
		if n, _ := io.Copy(io.Discard, r); n != copyRate || time.Since(start).Round(100*time.Millisecond) != time.Second {
			t.Errorf("%d bytes took %v, want %d in a second", n, time.Since(start), copyRate)
		}
		if !tr.copying() {
			t.Error("snapshots don't wait for the node to catch up")
		}
		time.Sleep(2 * time.Second)
		if tr.copying() {
			t.Error("a stuck node prevents snapshots")
		}
	})
}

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
