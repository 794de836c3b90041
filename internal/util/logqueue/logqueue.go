// Package logqueue keeps a process from blocking when its log output isn't being read, as with a full pipe.
package logqueue

import (
	"bytes"
	"io"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

const (
	// patience is how long a line is waited for. So the last lines before an exit are not lost, and need no flush.
	patience = 50 * time.Millisecond
	maxBytes = 1 << 20 // of the lines that wait
)

var dropped atomic.Uint64

// Collector counts the lines that the writers of this process have dropped.
func Collector() prometheus.Collector {
	return prometheus.NewCounterFunc(prometheus.CounterOpts{
		Name: "rlstore_log_lines_dropped_total",
		Help: "Log lines dropped because the log output was blocked. It should be 0.",
	}, func() float64 { return float64(dropped.Load()) })
}

// Writer passes lines on in order. While its destination is stuck, it queues them, and then drops them.
type Writer struct {
	to io.Writer

	mu      sync.Mutex
	lines   [][]byte
	bytes   int
	drained chan struct{} // nil while there are no lines
	isStuck bool          // until it has drained
}

// New returns a writer for to.
func New(to io.Writer) *Writer { return &Writer{to: to} }

// Write never fails.
func (w *Writer) Write(line []byte) (int, error) {
	if drained := w.add(line); drained != nil {
		select {
		case <-drained:
		case <-time.After(patience):
			w.mu.Lock()
			w.isStuck = w.drained == drained
			w.mu.Unlock()
		}
	}
	return len(line), nil
}

// add returns what to wait for, or nil.
func (w *Writer) add(line []byte) (drained chan struct{}) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.bytes > maxBytes {
		dropped.Add(1)
		return nil
	}
	w.lines, w.bytes = append(w.lines, bytes.Clone(line)), w.bytes+len(line)
	if w.drained == nil {
		w.drained = make(chan struct{})
		go w.drain()
	}
	if w.isStuck {
		return nil
	}
	return w.drained
}

func (w *Writer) drain() {
	w.mu.Lock()
	defer w.mu.Unlock()
	for len(w.lines) > 0 {
		line := w.lines[0]
		w.mu.Unlock()
		if _, err := w.to.Write(line); err != nil {
			dropped.Add(1)
		}
		w.mu.Lock()
		w.lines, w.bytes = w.lines[1:], w.bytes-len(line)
	}
	close(w.drained)
	w.lines, w.drained, w.isStuck = nil, nil, false
}
