package replica

import (
	"context"
	"fmt"
	"io"
	"log/slog"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
)

// libraryLogger returns the logger for the Raft library. It writes to l, at debug level or below: the library
// logs an error twice a second for each peer that is down, and rlstore itself warns when an operator has to act.
func libraryLogger(l *slog.Logger) hclog.Logger {
	// A sink gets all records, even though the logger itself is off.
	logger := hclog.NewInterceptLogger(&hclog.LoggerOptions{Level: hclog.Off, Output: io.Discard})
	logger.RegisterSink(logSink{l})
	return logger
}

type logSink struct{ out *slog.Logger }

// Accept implements hclog.SinkAdapter.
func (s logSink) Accept(name string, from hclog.Level, msg string, args ...any) {
	ctx, level := context.Background(), slog.LevelDebug
	if from < hclog.Info {
		level -= 4
	}
	if !s.out.Enabled(ctx, level) { // converting the arguments can be slow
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
	s.out.Log(ctx, level, msg, converted...)
}
