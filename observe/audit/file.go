package audit

import (
	"fmt"
	"io"
	"os"
	"sync"

	"github.com/rlstore/rlstore/internal/util/logqueue"
)

// file is a log file that can be reopened after a rotation.
type file struct {
	mu sync.Mutex
	f  *os.File
}

// OpenFile opens a file for [NewLog]. "-" means stdout, and "" means no file. The file stays open
// until the process ends.
func OpenFile(path string) (io.Writer, error) {
	switch path {
	case "":
		return nil, nil
	case "-":
		return logqueue.New(os.Stdout), nil
	}
	f, err := openForAppend(path)
	if err != nil {
		return nil, err
	}
	return &file{f: f}, nil
}

func openForAppend(path string) (*os.File, error) {
	f, err := os.OpenFile(path, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return nil, fmt.Errorf("cannot open the audit log: %w", err)
	}
	return f, nil
}

func (f *file) Write(line []byte) (int, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.f.Write(line)
}

// Reopen opens the log's path again, if it is a file from [OpenFile]. If that fails, it goes on writing to the old file.
func (l *Log) Reopen() {
	f, ok := l.w.(*file)
	if !ok {
		return
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	next, err := openForAppend(f.f.Name())
	if err != nil {
		l.logger.Error("the audit log stays in its old file", "error", err)
		return
	}
	f.f.Close()
	f.f = next
}
