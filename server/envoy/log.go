package envoy

import (
	"io"
	"log/slog"
	"strings"
)

var logLevels = map[string]slog.Level{
	"trace": slog.LevelDebug, "debug": slog.LevelDebug, "info": slog.LevelInfo,
	"warn": slog.LevelWarn, "warning": slog.LevelWarn,
	"error": slog.LevelError, "fatal": slog.LevelError + 1, "panic": slog.LevelError + 1,
}

// newLogger returns a logger that names levels and fields as envoyproxy/ratelimit does.
func newLogger(e *env, w io.Writer) *slog.Logger {
	level, ok := logLevels[strings.ToLower(e.text("LOG_LEVEL", "warn"))]
	if !ok {
		e.failf("LOG_LEVEL: %q is not debug, info, warn or error", e.get("LOG_LEVEL"))
	}
	json := strings.EqualFold(e.get("LOG_FORMAT"), "json")
	opts := &slog.HandlerOptions{Level: level, ReplaceAttr: func(_ []string, a slog.Attr) slog.Attr {
		switch {
		case a.Key == slog.LevelKey:
			a.Value = slog.StringValue(strings.ToLower(strings.Replace(a.Value.String(), "WARN", "WARNING", 1)))
		case a.Key == slog.TimeKey && json:
			a.Key = "@timestamp"
		case a.Key == slog.MessageKey && json:
			a.Key = "@message"
		}
		return a
	}}
	if json {
		return slog.New(slog.NewJSONHandler(w, opts))
	}
	return slog.New(slog.NewTextHandler(w, opts))
}
