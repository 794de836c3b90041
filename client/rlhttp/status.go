package rlhttp

import (
	"bufio"
	"context"
	"errors"
	"net"
	"net/http"
)

// StatusReporter returns a function with which a framework adapter reports the response status to [RefundIf]. Use it if
// the framework bypasses the middleware's writer, or responds only after the middleware has returned. w must be the
// writer that the middleware passed to the next handler.
//
// RefundIf then uses the reported status. The adapter may call report after the middleware has returned, but not
// concurrently with it. If it never calls report, or reports the status 0, nothing is refunded.
func StatusReporter(w http.ResponseWriter) (report func(status int)) {
	var recorders []*statusRecorder // an adapter may get a chain of middlewares
	for {
		if s, ok := w.(*statusRecorder); ok {
			s.awaitsReport = true
			s.ignoresTimeout = true
			recorders = append(recorders, s)
		}
		wrapper, ok := w.(interface{ Unwrap() http.ResponseWriter })
		if !ok {
			break
		}
		w = wrapper.Unwrap()
	}
	return func(status int) {
		for _, s := range recorders {
			s.report(status)
		}
	}
}

// statusRecorder notes the status of a response for [RefundIf]. Streams and WebSockets work through it.
type statusRecorder struct {
	http.ResponseWriter
	ctx     context.Context // the request's, before a handler can replace it
	status  int             // 0 until it is set
	tooLate bool            // the sender had hung up by then, and may have caused it

	writeTimedOut  bool // [http.TimeoutHandler] has discarded the response, and sent a 503
	ignoresTimeout bool // the sender has chosen the deadline, or an adapter reports the status

	awaitsReport bool             // see [StatusReporter]
	onReport     func(status int) // set if the handler has ended before the report
}

func (s *statusRecorder) senderHasLeft() bool { return s.ctx.Err() == context.Canceled }

// hasSendersDeadline reports whether the sender can cause a timeout, which must not earn a refund.
func hasSendersDeadline(r *http.Request) bool {
	return r.Header["Grpc-Timeout"] != nil || r.Header["Connect-Timeout-Ms"] != nil
}

func isFinal(status int) bool { return status >= 200 || status == http.StatusSwitchingProtocols }

func (s *statusRecorder) note(status int) {
	if s.status == 0 && isFinal(status) {
		s.status, s.tooLate = status, s.senderHasLeft()
	}
}

// isCertain reports whether the response itself shows the outcome. A 200 doesn't, because gRPC's errors have it.
func (s *statusRecorder) isCertain() bool { return s.status != 0 && s.status != http.StatusOK }

func (s *statusRecorder) report(status int) {
	if !s.awaitsReport || status == 0 {
		return
	}
	s.awaitsReport = false
	if s.onReport != nil {
		s.onReport(status)
	} else if !s.isCertain() && status != s.status {
		s.status, s.tooLate = status, s.senderHasLeft()
	}
}

// outcome returns the status after the handler has ended, and reports whether it counts. If an adapter reports the
// status only later, it goes to onReport.
func (s *statusRecorder) outcome(hasPanicked bool, onReport func(status int)) (status int, counts bool) {
	hasFailed := s.status >= http.StatusBadRequest // a timeout must not hide the reason, such as a wrong password
	switch {
	case s.writeTimedOut && !s.ignoresTimeout && !hasFailed:
		s.status = http.StatusServiceUnavailable
	case hasPanicked:
		s.note(http.StatusInternalServerError)
	case s.awaitsReport && !s.isCertain():
		if !s.senderHasLeft() { // by the time of the report, an outer middleware may have canceled the context
			s.onReport = onReport
		}
		return 0, false
	default:
		s.note(s.impliedStatus())
	}
	return s.status, s.status != 0 && !s.tooLate
}

// impliedStatus returns the status of a handler that has written nothing here, or 0 if it is unknown. Programs rely on
// the guesses for gin and echo. Add none: adapters have [StatusReporter].
func (s *statusRecorder) impliedStatus() int {
	switch w := s.ResponseWriter.(type) {
	case interface{ Status() int }: // gin's handlers write to its own writer, whatever a middleware passes on
		if isFinal(w.Status()) {
			return w.Status()
		}
	case interface{ Before(func()) }: // echo sets the status of an error only after its middleware has returned
		return 0
	case *statusRecorder: // an outer limit hides those writers, which may have sent a response despite the deadline
		if w.wrapsFramework() {
			return http.StatusOK
		}
	}
	if s.ctx.Err() == context.DeadlineExceeded && !s.ignoresTimeout {
		return http.StatusGatewayTimeout // the handler has left the response to a timeout middleware
	}
	return http.StatusOK
}

// wrapsFramework reports whether the writer outside all adjacent limits has a status of its own, or is echo's.
func (s *statusRecorder) wrapsFramework() bool {
	switch w := s.ResponseWriter.(type) {
	case interface{ Status() int }:
		return isFinal(w.Status())
	case interface{ Before(func()) }:
		return true
	case *statusRecorder:
		return w.wrapsFramework()
	}
	return false
}

func (s *statusRecorder) WriteHeader(status int) {
	s.note(status)
	s.ResponseWriter.WriteHeader(status)
}

func (s *statusRecorder) Write(b []byte) (int, error) {
	s.note(http.StatusOK)
	n, err := s.ResponseWriter.Write(b)
	if errors.Is(err, http.ErrHandlerTimeout) {
		s.writeTimedOut = true
	}
	return n, err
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
