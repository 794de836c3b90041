package httpapi

import (
	"cmp"
	"context"
	"io"
	"net"
	"net/http"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/rlstore/rlstore/internal/poll"
	"github.com/rlstore/rlstore/internal/wire"
)

// Streams tracks the connections that carry frames instead of HTTP requests (see [wire.StreamProtocol]).
// [http.Server] forgets a connection once it is upgraded, so these must be closed separately.
type Streams struct {
	closing context.Context
	close   context.CancelFunc
	open    atomic.Int64
}

// NewStreams returns an empty set of streams.
func NewStreams() *Streams {
	s := new(Streams)
	s.closing, s.close = context.WithCancel(context.Background())
	return s
}

// Close closes each stream once its current batch is answered. It waits for that until ctx ends.
func (s *Streams) Close(ctx context.Context) error {
	s.close()
	return poll.Until(ctx, time.Millisecond, func() bool { return s.open.Load() == 0 })
}

// offerStream tells the sender of a binary batch that it may open a stream. Proxies remove this header, so
// their clients keep sending requests that they can inspect.
func (s *Service) offerStream(w http.ResponseWriter, r *request) {
	if s.Streams != nil && r.ProtoMajor == 1 {
		w.Header().Set("Upgrade", wire.StreamProtocol)
	}
}

// wantsStream reports whether r takes up the offer: it is a request for the batch route, without a batch.
func (s *Service) wantsStream(r *http.Request) bool {
	return r.ContentLength == 0 && r.URL.Path == "/v1/take/batch" && r.Header.Get("Upgrade") == wire.StreamProtocol &&
		s.Streams != nil && r.ProtoMajor == 1
}

// serveStream upgrades a connection, and answers its batches until it closes. It calls h for each one, as if r had
// come again with the batch as its body. So tokens, quotas and metrics work just as they do without a stream.
func (s *Service) serveStream(w http.ResponseWriter, r *http.Request, h http.Handler) {
	s.Streams.open.Add(1)
	defer s.Streams.open.Add(-1)
	w.Header().Set("Connection", "Upgrade")
	w.Header().Set("Upgrade", wire.StreamProtocol)
	w.WriteHeader(http.StatusSwitchingProtocols)
	conn, in, err := http.NewResponseController(w).Hijack()
	if err != nil {
		return
	}
	defer conn.Close()
	stop := context.AfterFunc(s.Streams.closing, func() { conn.SetReadDeadline(time.Now()) })
	defer stop()

	body, out := &io.LimitedReader{R: in}, &frameWriter{conn: conn, header: http.Header{}}
	r = r.Clone(r.Context())
	r.Body = io.NopCloser(body)
	for {
		conn.SetReadDeadline(time.Now().Add(idleTimeout))
		if s.Streams.closing.Err() != nil {
			return
		}
		frame, err := wire.ReadFrame(in)
		if err != nil {
			return
		}
		conn.SetReadDeadline(time.Now().Add(readTimeout))
		body.N, r.ContentLength = int64(frame.Length), int64(frame.Length)
		h.ServeHTTP(out, r)
		if body.N > 0 { // the batch was cut off; without an answer, the client will retry it
			return
		}
		if out.flush() != nil {
			return
		}
	}
}

// frameWriter is an [http.ResponseWriter] that sends each response as a frame.
type frameWriter struct {
	conn   net.Conn
	header http.Header
	frame  []byte
}

// Header implements [http.ResponseWriter].
func (w *frameWriter) Header() http.Header { return w.header }

// WriteHeader implements [http.ResponseWriter]. It relies on the headers that [respondBytes] sets.
func (w *frameWriter) WriteHeader(status int) {
	length, _ := strconv.ParseUint(w.header.Get("Content-Length"), 10, 32)
	seconds, _ := strconv.ParseUint(cmp.Or(w.header.Get("Retry-After"), "0"), 10, 16)
	w.frame = wire.Frame{Length: uint32(length), Status: uint16(status), RetryAfter: uint16(seconds)}.Begin()
}

// Write implements [http.ResponseWriter].
func (w *frameWriter) Write(b []byte) (int, error) {
	w.frame = append(w.frame, b...)
	return len(b), nil
}

// flush sends the response, and gets w ready for the next one.
func (w *frameWriter) flush() error {
	w.conn.SetWriteDeadline(time.Now().Add(writeTimeout))
	_, err := w.conn.Write(w.frame)
	w.frame = nil
	clear(w.header)
	return err
}
