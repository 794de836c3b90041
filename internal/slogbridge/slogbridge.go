// Package slogbridge makes libraries that use hclog, such as Raft, write to log/slog.
package slogbridge

import (
	"context"
	"fmt"
	"io"
	"log"
	"log/slog"
	"slices"
	"strings"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
)

// levelTrace is the slog level for hclog's Trace.
const levelTrace = slog.LevelDebug - 4

// New returns a logger that writes to l. The logger's name becomes the attribute "logger". l's handler
// decides the level, and SetLevel does nothing.
func New(l *slog.Logger) hclog.Logger { return &logger{base: l, out: l} }

// logger is immutable.
type logger struct {
	base *slog.Logger // as given to New
	out  *slog.Logger // base with name and args
	name string
	args []any // from With, kept for ImpliedArgs
}

func (l *logger) derive(name string, args []any) *logger {
	out := l.base
	if name != "" {
		out = out.With("logger", name)
	}
	return &logger{base: l.base, out: out.With(toSlogArgs(args)...), name: name, args: args}
}

// With returns a logger that adds args to every record.
func (l *logger) With(args ...any) hclog.Logger {
	return l.derive(l.name, slices.Concat(l.args, args))
}

// Named returns a logger with ".name" appended to l's name.
func (l *logger) Named(name string) hclog.Logger {
	if l.name != "" {
		name = l.name + "." + name
	}
	return l.derive(name, l.args)
}

// ResetNamed returns a logger with this name.
func (l *logger) ResetNamed(name string) hclog.Logger { return l.derive(name, l.args) }

func (l *logger) Name() string       { return l.name }
func (l *logger) ImpliedArgs() []any { return slices.Clone(l.args) }

func (l *logger) Log(level hclog.Level, msg string, args ...any) {
	if level == hclog.Off {
		return
	}
	ctx, to := context.Background(), toSlog(level)
	if l.out.Enabled(ctx, to) { // converting the arguments can be slow
		l.out.Log(ctx, to, msg, toSlogArgs(args)...)
	}
}

func (l *logger) Trace(msg string, args ...any) { l.Log(hclog.Trace, msg, args...) }
func (l *logger) Debug(msg string, args ...any) { l.Log(hclog.Debug, msg, args...) }
func (l *logger) Info(msg string, args ...any)  { l.Log(hclog.Info, msg, args...) }
func (l *logger) Warn(msg string, args ...any)  { l.Log(hclog.Warn, msg, args...) }
func (l *logger) Error(msg string, args ...any) { l.Log(hclog.Error, msg, args...) }

func (l *logger) IsTrace() bool { return l.enabled(hclog.Trace) }
func (l *logger) IsDebug() bool { return l.enabled(hclog.Debug) }
func (l *logger) IsInfo() bool  { return l.enabled(hclog.Info) }
func (l *logger) IsWarn() bool  { return l.enabled(hclog.Warn) }
func (l *logger) IsError() bool { return l.enabled(hclog.Error) }

func (l *logger) enabled(level hclog.Level) bool {
	return l.out.Enabled(context.Background(), toSlog(level))
}

// SetLevel does nothing.
func (l *logger) SetLevel(hclog.Level) {}

// GetLevel returns the lowest enabled level.
func (l *logger) GetLevel() hclog.Level {
	for level := hclog.Trace; level <= hclog.Error; level++ {
		if l.enabled(level) {
			return level
		}
	}
	return hclog.Off
}

// StandardLogger returns a logger of package log that writes to l.
func (l *logger) StandardLogger(opts *hclog.StandardLoggerOptions) *log.Logger {
	return log.New(l.StandardWriter(opts), "", 0)
}

// StandardWriter returns a writer that turns each Write into a record. The level is Info, unless opts forces
// a level or asks to infer it from the text.
func (l *logger) StandardWriter(opts *hclog.StandardLoggerOptions) io.Writer {
	if opts == nil {
		opts = &hclog.StandardLoggerOptions{}
	}
	return &lineWriter{to: l, opts: *opts}
}

type lineWriter struct {
	to   *logger
	opts hclog.StandardLoggerOptions
}

func (w *lineWriter) Write(b []byte) (int, error) {
	text := strings.TrimRight(string(b), "\r\n")
	level := hclog.Info
	if w.opts.InferLevels || w.opts.InferLevelsWithTimestamp || w.opts.ForceLevel != hclog.NoLevel {
		level, text = cutLevel(text, w.opts.InferLevelsWithTimestamp)
	}
	if w.opts.ForceLevel != hclog.NoLevel {
		level = w.opts.ForceLevel
	}
	w.to.Log(level, text)
	return len(b), nil
}

// cutLevel removes a level such as "[WARN]" from the start of text. If timestamp is true, other text may
// precede the level, and is removed too.
func cutLevel(text string, timestamp bool) (hclog.Level, string) {
	open := strings.IndexByte(text, '[')
	if open < 0 || open > 0 && !timestamp {
		return hclog.Info, text
	}
	name, rest, ok := strings.Cut(text[open+1:], "]")
	if name == "ERR" {
		name = "error"
	}
	level := hclog.LevelFromString(name)
	if !ok || level == hclog.NoLevel || level == hclog.Off {
		return hclog.Info, text
	}
	return level, strings.TrimSpace(rest)
}

// toSlog converts a level. NoLevel becomes Info.
func toSlog(level hclog.Level) slog.Level {
	switch level {
	case hclog.Trace:
		return levelTrace
	case hclog.Debug:
		return slog.LevelDebug
	case hclog.Warn:
		return slog.LevelWarn
	case hclog.Error:
		return slog.LevelError
	}
	return slog.LevelInfo
}

// toSlogArgs converts arguments from hclog to slog. Keys become strings, and values with an hclog format become
// text.
func toSlogArgs(args []any) []any {
	out := make([]any, 0, len(args)+1)
	if len(args)%2 != 0 {
		args = slices.Concat(args[:len(args)-1], []any{hclog.MissingKey, args[len(args)-1]})
	}
	for i := 0; i < len(args); i += 2 {
		key, ok := args[i].(string)
		if !ok {
			key = fmt.Sprint(args[i])
		}
		out = append(out, key, toSlogValue(args[i+1]))
	}
	return out
}

func toSlogValue(v any) any {
	switch v := v.(type) {
	case raft.Server:
		return string(v.ID)
	case hclog.Format:
		if format, ok := v[0].(string); ok {
			return fmt.Sprintf(format, v[1:]...)
		}
		return fmt.Sprint(v...)
	case hclog.Hex:
		return fmt.Sprintf("%#x", int(v))
	case hclog.Octal:
		return fmt.Sprintf("%#o", int(v))
	case hclog.Binary:
		return fmt.Sprintf("%#b", int(v))
	case hclog.Quote:
		return fmt.Sprintf("%q", string(v))
	}
	return v
}
