package replica

import (
	"context"
	"log/slog"
	"sync"
	"time"
)

// repeatAfter is how often the same message of one group may appear in the log.
const repeatAfter = 10 * time.Second

// libraryLogger demotes and deduplicates the Raft library's messages about one group. The library logs an
// error twice a second for each peer that is down. That only helps with debugging, because rlstore itself
// warns when an operator has to act.
type libraryLogger struct {
	slog.Handler
	seen *seenMessages
}

type seenMessages struct {
	mu   sync.Mutex
	last map[string]time.Time // by text
}

// newLibraryLogger returns the library's logger for one group.
func newLibraryLogger(l *slog.Logger) *slog.Logger {
	return slog.New(libraryLogger{l.Handler(), &seenMessages{last: map[string]time.Time{}}})
}

// allow reports whether a message may appear at time t, and remembers it if so.
func (s *seenMessages) allow(text string, t time.Time) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if last, ok := s.last[text]; ok && t.Sub(last) < repeatAfter {
		return false
	}
	s.last[text] = t
	return true
}

// lowerLevel returns the level at which a message of the library is logged.
func lowerLevel(l slog.Level) slog.Level { return min(l-4, slog.LevelDebug) }

// Enabled implements slog.Handler.
func (h libraryLogger) Enabled(ctx context.Context, l slog.Level) bool {
	return h.Handler.Enabled(ctx, lowerLevel(l))
}

// Handle implements slog.Handler.
func (h libraryLogger) Handle(ctx context.Context, r slog.Record) error {
	if !h.seen.allow(r.Message, r.Time) {
		return nil
	}
	r.Level = lowerLevel(r.Level)
	return h.Handler.Handle(ctx, r)
}

// WithAttrs implements slog.Handler.
func (h libraryLogger) WithAttrs(a []slog.Attr) slog.Handler {
	return libraryLogger{h.Handler.WithAttrs(a), h.seen}
}

// WithGroup implements slog.Handler.
func (h libraryLogger) WithGroup(name string) slog.Handler {
	return libraryLogger{h.Handler.WithGroup(name), h.seen}
}
