package replica

import (
	"context"
	"log/slog"
)

// libraryLogger demotes the Raft library's messages to debug level or below. The library logs an error twice
// a second for each peer that is down, and rlstore itself warns when an operator has to act.
type libraryLogger struct{ slog.Handler }

// lowerLevel returns the level at which a message of the library is logged.
func lowerLevel(l slog.Level) slog.Level { return min(l-4, slog.LevelDebug) }

// Enabled implements slog.Handler.
func (h libraryLogger) Enabled(ctx context.Context, l slog.Level) bool {
	return h.Handler.Enabled(ctx, lowerLevel(l))
}

// Handle implements slog.Handler.
func (h libraryLogger) Handle(ctx context.Context, r slog.Record) error {
	r.Level = lowerLevel(r.Level)
	return h.Handler.Handle(ctx, r)
}

// WithAttrs implements slog.Handler.
func (h libraryLogger) WithAttrs(a []slog.Attr) slog.Handler {
	return libraryLogger{h.Handler.WithAttrs(a)}
}

// WithGroup implements slog.Handler.
func (h libraryLogger) WithGroup(name string) slog.Handler {
	return libraryLogger{h.Handler.WithGroup(name)}
}
