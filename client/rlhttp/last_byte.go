package rlhttp

import (
	"bufio"
	"net"
	"net/http"
	"strconv"
	"sync"
	"time"
)

// returnWithin is how long the last flush waits for its handler to return. One that needs longer is still at work.
const returnWithin = 20 * time.Millisecond

// lastByteHolder keeps a response incomplete until its permit is released, so that the caller's next request finds the
// permit free. Without Content-Length, the server does that by itself.
type lastByteHolder struct {
	*statusRecorder
	written int64
	timer   *time.Timer // for the last flush; nil until the handler asks for it
	flushed sync.Once
}

func (h *lastByteHolder) isComplete() bool {
	return h.status == http.StatusNoContent || h.Header().Get("Content-Length") == strconv.FormatInt(h.written, 10)
}

// Write writes the last byte alone, because only a small write stays in the server's buffer.
func (h *lastByteHolder) Write(b []byte) (int, error) {
	const sniffed = 512 // what outer writers may need at once to detect the content type
	h.written += int64(len(b))
	if len(b) <= sniffed || !h.isComplete() {
		return h.statusRecorder.Write(b)
	}
	n, err := h.statusRecorder.Write(b[:len(b)-1])
	if err != nil {
		return n, err
	}
	last, err := h.statusRecorder.Write(b[len(b)-1:])
	return n + last, err
}

func (h *lastByteHolder) Flush() { _ = h.FlushError() }

func (h *lastByteHolder) FlushError() error {
	if h.status == 0 || !h.isComplete() {
		return h.statusRecorder.FlushError()
	}
	if h.timer == nil {
		h.timer = time.AfterFunc(returnWithin, h.flushOnce)
	}
	return nil
}

func (h *lastByteHolder) flushOnce() {
	h.flushed.Do(func() { _ = http.NewResponseController(h.ResponseWriter).Flush() })
}

// finish runs f before the last flush, unless that has happened.
func (h *lastByteHolder) finish(f func()) {
	if h.timer != nil {
		h.timer.Stop()
		defer h.flushOnce()
	}
	f()
}

func (h *lastByteHolder) Hijack() (net.Conn, *bufio.ReadWriter, error) {
	h.finish(func() {})
	return h.statusRecorder.Hijack()
}
