package rlhttp

import (
	"bufio"
	"context"
	"net"
	"net/http"
)

// statusRecorder notes the status of a response for [RefundIf]. Streams and WebSockets work through it.
type statusRecorder struct {
	http.ResponseWriter
	ctx     context.Context // the request's, before a handler can replace it
	status  int             // 0 until it is set
	tooLate bool            // the sender had hung up by then, and may have caused it
}

func (s *statusRecorder) note(status int) {
	isFinal := status >= http.StatusOK || status == http.StatusSwitchingProtocols
	if s.status == 0 && isFinal {
		s.status, s.tooLate = status, s.ctx.Err() == context.Canceled
	}
}

// outcome returns the status after the handler has ended, or fallback if it has set none. It reports whether the status
// counts.
func (s *statusRecorder) outcome(fallback int) (status int, counts bool) {
	// gin's handlers write to its own writer, whatever a middleware passes on.
	if own, ok := s.ResponseWriter.(interface{ Status() int }); ok && fallback == http.StatusOK {
		s.note(own.Status())
	}
	// echo sets the status of an error only after its middleware has returned. That error must not pass for a success.
	if _, isEcho := s.ResponseWriter.(interface{ Before(func()) }); isEcho && s.status == 0 {
		return 0, false
	}
	s.note(fallback)
	return s.status, !s.tooLate
}

func (s *statusRecorder) WriteHeader(status int) {
	s.note(status)
	s.ResponseWriter.WriteHeader(status)
}

func (s *statusRecorder) Write(b []byte) (int, error) {
	s.note(http.StatusOK)
	return s.ResponseWriter.Write(b)
}

// CloseNotify is deprecated, but gin's streams panic without it.
func (s *statusRecorder) CloseNotify() <-chan bool {
	closed := make(chan bool, 1)
	context.AfterFunc(s.ctx, func() { closed <- true })
	return closed
}

func (s *statusRecorder) Flush() { _ = s.FlushError() }

func (s *statusRecorder) FlushError() error {
	s.note(http.StatusOK)
	return http.NewResponseController(s.ResponseWriter).Flush()
}

func (s *statusRecorder) Hijack() (net.Conn, *bufio.ReadWriter, error) {
	conn, rw, err := http.NewResponseController(s.ResponseWriter).Hijack()
	if err == nil {
		s.note(http.StatusSwitchingProtocols)
	}
	return conn, rw, err
}

// Unwrap is for [http.ResponseController].
func (s *statusRecorder) Unwrap() http.ResponseWriter { return s.ResponseWriter }
