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
