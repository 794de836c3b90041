package httpapi

import (
	"bufio"
	"cmp"
	"context"
	"io"
	"net"
	"net/http"
	"strconv"
	"time"

	"github.com/rlstore/rlstore/internal/wire"
	"github.com/rlstore/rlstore/limiter/fairshare"
)

// serveOldStream answers the batches of [wire.StreamProtocol] until the connection ends. The handler gets each batch as
// the body of a copy of r, so access tokens, caller shares and metrics work just as they do without a stream.
func (s *Server) serveOldStream(r *http.Request, conn net.Conn, in *bufio.Reader) {
	// Server.Shutdown lets the current batch finish.
	stop := context.AfterFunc(s.stopping, func() { conn.SetReadDeadline(time.Now()) })
	defer stop()

	out := &frameWriter{conn: conn, batch: io.LimitedReader{R: in}, header: http.Header{}}
	r = r.Clone(r.Context())
	r.Body = io.NopCloser(&out.batch)
	for out.err == nil {
		conn.SetReadDeadline(time.Now().Add(s.IdleTimeout))
		if s.stopping.Err() != nil { // the line above may have replaced Shutdown's deadline
			return
		}
		fairshare.SetIdle(conn, true)
		frame, err := wire.ReadFrameHeader(in)
		if err != nil {
			return
		}
		fairshare.SetIdle(conn, false)
		conn.SetReadDeadline(time.Now().Add(readTimeout))
		out.batch.N, r.ContentLength = int64(frame.Length), int64(frame.Length)
		s.handler.ServeHTTP(out, r)
		if clear(out.header); s.shouldClose(r) {
			return
		}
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

func (w *frameWriter) Header() http.Header    { return w.header }
func (w *frameWriter) WriteHeader(status int) { w.status = status }

// Write doesn't buffer, so that a reply counts against its caller's memory share until the caller has read it.
func (w *frameWriter) Write(body []byte) (int, error) {
	if w.batch.N > 0 { // the batch was cut off; without an answer, the client will retry it
		w.err = io.ErrUnexpectedEOF
		return 0, w.err
	}
	seconds, _ := strconv.ParseUint(cmp.Or(w.header.Get("Retry-After"), "0"), 10, 16)
	frame := wire.FrameHeader{
		Length: uint32(len(body)), Status: uint16(w.status), RetryAfter: uint16(seconds),
	}.Encode()
	w.conn.SetWriteDeadline(time.Now().Add(writeTimeout))
	if _, w.err = w.conn.Write(append(frame, body...)); w.err != nil {
		return 0, w.err
	}
	return len(body), nil
}
