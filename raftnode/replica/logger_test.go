package replica

import (
	"bytes"
	"log/slog"
	"strings"
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
)

func TestMessagesOfTheRaftLibraryAreForDebugging(t *testing.T) {
	var out bytes.Buffer
	l := libraryLogger(slog.New(slog.NewTextHandler(&out, &slog.HandlerOptions{Level: slog.LevelDebug})))
	for _, tt := range []struct {
		log   func(msg string, args ...any)
		value any
		want  string
	}{
		{l.Debug, 1, ""},
		{l.Named("a").With("shard", 3).Named("b").Info, 1, "level=DEBUG msg=m logger=a.b shard=3 k=1"},
		{l.Warn, raft.Server{ID: "n2", Address: "n2:7000"}, "level=DEBUG msg=m k=n2"},
		{l.Error, hclog.Fmt("%d-%d", 1, 2), "level=DEBUG msg=m k=1-2"},
	} {
		out.Reset()
		tt.log("m", "k", tt.value)
		_, got, _ := strings.Cut(strings.TrimSpace(out.String()), " ") // without the time
		if got != tt.want {
			t.Errorf("wrote %q, want %q", got, tt.want)
		}
	}
}
