package replica

import (
	"bytes"
	"log/slog"
	"strings"
	"testing"
)

func TestMessagesOfTheRaftLibraryAreForDebugging(t *testing.T) {
	var out bytes.Buffer
	l := slog.New(libraryLogger{slog.NewTextHandler(&out, &slog.HandlerOptions{Level: slog.LevelDebug})}).With("shard", 3)
	l.With("peer", "n2").Error("failed to heartbeat")
	l.Warn("heartbeat timeout reached, starting election")
	l.Debug("accepted connection")
	lines := strings.Split(strings.TrimSpace(out.String()), "\n")
	if len(lines) != 2 {
		t.Fatalf("%d lines, want 2:\n%s", len(lines), out.String())
	}
	for i, want := range []string{"level=DEBUG msg=\"failed to heartbeat\" shard=3 peer=n2", "level=DEBUG msg=\"heartbeat timeout"} {
		if !strings.Contains(lines[i], want) {
			t.Errorf("line %d is %q, want %q in it", i, lines[i], want)
		}
	}
}
