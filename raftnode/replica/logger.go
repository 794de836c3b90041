package replica

import (
	"context"
	"log/slog"

	"github.com/hashicorp/go-hclog"
)

// libraryLogger returns the logger for the Raft library. It writes to l, at debug level, because the library
// logs an error twice a second for each peer that is down, and rlstore itself warns when an operator has to act.
func libraryLogger(l *slog.Logger) hclog.Logger {
	opts := &hclog.LoggerOptions{Level: hclog.Off, DisableTime: true}
	if l.Enabled(context.Background(), slog.LevelDebug) {
		opts.Level = hclog.Info
	}
	return hclog.FromStandardLogger(slog.NewLogLogger(l.Handler(), slog.LevelDebug), opts)
}
