package httpapi

import (
	"cmp"
	"context"
	"io"
	"net"
	"net/http"
	"strconv"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/wire"
)

// streamServer returns the server that r came through, or nil if r's connection can't become a stream. A stream
// carries frames instead of HTTP requests; see [wire.StreamProtocol].
func streamServer(r *http.Request) *Server {
	if r.ProtoMajor != 1 {
		return nil
	}
	s, _ := r.Context().Value(serverKey{}).(*Server)
	return s
}

// offerStream tells the sender of a binary batch that it may open a stream. Proxies remove this header, so clients
// behind a proxy keep sending ordinary requests, which the proxy can inspect.
func offerStream(w http.ResponseWriter, r *http.Request) {
	if streamServer(r) != nil {
		w.Header().Set("Upgrade", wire.StreamProtocol)
	}
}

// wantsStream reports whether r accepts the offer: it asks for the upgrade on the batch route and has no body.
func wantsStream(r *http.Request) bool {
	return r.ContentLength == 0 && r.URL.Path == "/v1/take/batch" && r.Header.Get("Upgrade") == wire.StreamProtocol &&
		streamServer(r) != nil
}

// serveStream upgrades a connection, and answers its batches until it closes. It calls h for each one, as if r had
// been sent again with the batch as its body. That way, tokens, quotas and metrics work just as they do without a
// stream.
func (s *Server) serveStream(w http.ResponseWriter, r *http.Request, h http.Handler) {
	s.openStreams.Add(1)
	defer s.openStreams.Add(-1)
	w.Header().Set("Connection", "Upgrade")
	w.Header().Set("Upgrade", wire.StreamProtocol)
	w.Header().Set(api.HeaderRequestID, requestID(r))
	w.WriteHeader(http.StatusSwitchingProtocols)
	conn, in, err := http.NewResponseController(w).Hijack()
	if err != nil {
		return
	}
	defer conn.Close()
	context.AfterFunc(r.Context(), func() { conn.Close() })                            // for Close
	stop := context.AfterFunc(s.stopping, func() { conn.SetReadDeadline(time.Now()) }) // for Shutdown
	defer stop()

	out := &frameWriter{conn: conn, batch: io.LimitedReader{R: in}, header: http.Header{}}
	r = r.Clone(r.Context())
	r.Body = io.NopCloser(&out.batch)
	for out.err == nil {
		conn.SetReadDeadline(time.Now().Add(idleTimeout))
		if s.stopping.Err() != nil { // the line above may have replaced Shutdown's deadline
			return
		}
		frame, err := wire.ReadFrame(in)
		if err != nil {
			return
		}
		conn.SetReadDeadline(time.Now().Add(readTimeout))
		out.batch.N, r.ContentLength = int64(frame.Length), int64(frame.Length)
		h.ServeHTTP(out, r)
		clear(out.header)
	}
}

// frameWriter is an [http.ResponseWriter] that sends each response as a frame. It needs the whole body in one
// write, which is how [respondBytes] sends it.
type frameWriter struct {
	conn   net.Conn
	batch  io.LimitedReader // the body of the current request
	header http.Header
	status int
	err    error // ends the stream
}

// Header implements [http.ResponseWriter].
func (w *frameWriter) Header() http.Header { return w.header }

// WriteHeader implements [http.ResponseWriter].
func (w *frameWriter) WriteHeader(status int) { w.status = status }

// Write implements [http.ResponseWriter]. It doesn't buffer, so that a reply counts against its caller's memory
// quota until the caller has read it.
func (w *frameWriter) Write(body []byte) (int, error) {
	if w.batch.N > 0 { // the batch was cut off; without an answer, the client will retry it
		w.err = io.ErrUnexpectedEOF
		return 0, w.err
	}
	seconds, _ := strconv.ParseUint(cmp.Or(w.header.Get("Retry-After"), "0"), 10, 16)
	frame := wire.Frame{Length: uint32(len(body)), Status: uint16(w.status), RetryAfter: uint16(seconds)}.Begin()
	w.conn.SetWriteDeadline(time.Now().Add(writeTimeout))
	if _, w.err = w.conn.Write(append(frame, body...)); w.err != nil {
		return 0, w.err
	}
	return len(body), nil
}
