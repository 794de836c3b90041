package httpapi

import (
	"cmp"
	"context"
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net/http"
	"runtime/debug"
	"time"

	"github.com/rlstore/rlstore/api"
)

// wrap adds what all routes share: tracing, authorization, metrics, logging, auditing and error responses.
func (s *Service) wrap(route *api.Route, h handler) http.Handler {
	m := s.metrics.route(route.Name)
	return http.HandlerFunc(func(rw http.ResponseWriter, r *http.Request) {
		w := &statusRecorder{ResponseWriter: rw}
		start := time.Now()
		r, spans := s.startSpans(r, route)
		c, err := s.authorize(r, route)
		defer func() {
			if spans != nil {
				endSpans(spans, route, w.status, err)
			}
			took := time.Since(start)
			m.observe(w.status, took)
			if s.Logger.Enabled(r.Context(), slog.LevelDebug) {
				s.log(w, r).Debug("request", "route", route.Name, "method", r.Method, "status", w.status, "took", took,
					"remote", r.RemoteAddr)
			}
		}()
		if c.rejectReason != "" {
			s.rejections.add(c)
		}
		if err == nil {
			err = checkQuery(route.Name, r)
		}
		if err == nil {
			err = s.serve(w, r.WithContext(context.WithValue(r.Context(), callerKey{}, c)), h)
		}
		s.audit(w, r, c, err)
		if err != nil {
			s.respondError(w, r, err)
		}
	})
}

// serve runs h and turns panics into errors, except [http.ErrAbortHandler].
func (s *Service) serve(w *statusRecorder, r *http.Request, h handler) (err error) {
	defer func() {
		p := recover()
		switch {
		case p == nil:
		case p == http.ErrAbortHandler:
			panic(p)
		default:
			s.log(w, r).Error("request panicked", "path", r.URL.Path, "panic", fmt.Sprint(p), "stack", string(debug.Stack()))
			err = api.NewProblem(api.Internal, "a bug in the server; its log has details for this request_id")
		}
	}()
	if h.bounded {
		return s.serveBounded(w, r, h.serve)
	}
	return h.serve(w, r)
}

// serveBounded runs serve with a deadline, and charges it to the caller's memory quota.
func (s *Service) serveBounded(w http.ResponseWriter, r *http.Request, serve serveFunc) error {
	c := callerOf(r.Context())
	if err := c.reserve(requestBytes); err != nil {
		return err
	}
	defer c.done()
	timeout, err := timeoutOf(r, s.RequestTimeout)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(r.Context(), timeout)
	defer cancel()
	return serve(w, r.WithContext(ctx))
}

// statusRecorder remembers the status of a response.
type statusRecorder struct {
	http.ResponseWriter
	status int // 0 until the header is written
}

// WriteHeader implements [http.ResponseWriter].
func (w *statusRecorder) WriteHeader(status int) {
	w.status = cmp.Or(w.status, status)
	w.ResponseWriter.WriteHeader(status)
}

// Write implements [http.ResponseWriter].
func (w *statusRecorder) Write(b []byte) (int, error) {
	w.status = cmp.Or(w.status, http.StatusOK)
	return w.ResponseWriter.Write(b)
}

// Unwrap is for [http.ResponseController].
func (w *statusRecorder) Unwrap() http.ResponseWriter { return w.ResponseWriter }

// validRequestID reports whether a caller's request id has 1 to 64 printable ASCII characters.
func validRequestID(id string) bool {
	for _, c := range id {
		if c < '!' || c > '~' {
			return false
		}
	}
	return id != "" && len(id) <= 64
}

// newID returns 128 random bits as text. Don't use it for secrets.
func newID() string {
	var b [16]byte
	binary.LittleEndian.PutUint64(b[:], rand.Uint64())
	binary.LittleEndian.PutUint64(b[8:], rand.Uint64())
	return hex.EncodeToString(b[:])
}
