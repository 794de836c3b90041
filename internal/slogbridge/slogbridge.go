// Package slogbridge makes libraries that use hclog, such as Raft, write to log/slog.
package slogbridge

import (
	"context"
	"fmt"
	"io"
	"log/slog"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
)

// New returns a logger that writes to l. The logger's name becomes the attribute "logger". l's handler
// decides which levels are written.
func New(l *slog.Logger) hclog.Logger {
	// A sink gets all records, even though the logger itself is off.
	logger := hclog.NewInterceptLogger(&hclog.LoggerOptions{Level: hclog.Off, Output: io.Discard})
	logger.RegisterSink(sink{l})
	return logger
}

var levels = map[hclog.Level]slog.Level{
	hclog.Trace: slog.LevelDebug - 4,
	hclog.Debug: slog.LevelDebug,
	hclog.Info:  slog.LevelInfo,
	hclog.Warn:  slog.LevelWarn,
	hclog.Error: slog.LevelError,
}

type sink struct{ out *slog.Logger }

// Accept implements hclog.SinkAdapter.
func (s sink) Accept(name string, level hclog.Level, msg string, args ...any) {
	ctx := context.Background()
	if !s.out.Enabled(ctx, levels[level]) { // converting the arguments can be slow
		return
	}
	var converted []any
	if name != "" {
		converted = append(converted, "logger", name)
	}
	for _, arg := range args {
		switch v := arg.(type) {
		case raft.Server:
			arg = string(v.ID)
		case hclog.Format:
			arg = fmt.Sprintf(fmt.Sprint(v[0]), v[1:]...)
		}
		converted = append(converted, arg)
	}
	s.out.Log(ctx, levels[level], msg, converted...)
}
