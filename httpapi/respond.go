package httpapi

import (
	"bytes"
	"context"
	"encoding/binary"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net/http"
	"runtime/debug"
	"strconv"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/tracing"
)

// wrap checks who may use a route. It also adds metrics, logs, and responses for errors and panics.
func (s *service) wrap(route *api.Route, h handler) http.Handler {
	m := s.metrics.route(route.Name)
	return http.HandlerFunc(func(rw http.ResponseWriter, r *http.Request) {
		w := &recorder{ResponseWriter: rw}
		start := time.Now()
		r, spans := s.trace(r, route)
		c, err := s.authorize(r, route)
		defer func() {
			if spans != nil {
				endSpans(spans, route, w.status, err)
			}
			took := time.Since(start)
			m.done(w.status, took)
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
func (s *service) serve(w *recorder, r *http.Request, h handler) (err error) {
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

// respondError answers with err as a problem document.
func (s *service) respondError(w *recorder, r *http.Request, err error) {
	if w.status != 0 {
		panic(http.ErrAbortHandler) // the response has begun, so closing the connection is the only way to report the error
	}
	p := *api.AsProblem(err)
	if p.Code == api.TooManyRequests {
		s.metrics.rejected.Inc()
	}
	if p.Code == api.Internal {
		s.log(w, r).Error("request failed", "path", r.URL.Path, "err", err)
	}
	if p.Code == api.NoLeader && s.Node.Catalog().SlotMapVersion() == 0 {
		if c := s.Cluster(); c.ClusterID == "" {
			p.Detail = c.NodeID + " is not in a cluster yet; 'rlstore status' says why"
		}
	}
	p.Instance = r.URL.EscapedPath()
	p.RequestID, p.TraceID = w.Header().Get(api.HeaderRequestID), tracing.From(r.Context()).TraceID()
	if (p.Status == http.StatusServiceUnavailable || p.Code == api.TooManyRequests) && p.RetryAfter == 0 {
		p.RetryAfter = time.Second
	}
	if p.RetryAfter > 0 {
		w.Header().Set("Retry-After", wholeSeconds(p.RetryAfter))
	}
	if p.Code == api.Unauthorized {
		w.Header().Set("WWW-Authenticate", "Bearer")
	}
	drain(r)
	respond(w, p.Status, api.MediaProblem, &p)
}

// wholeSeconds returns d in seconds, rounded up.
func wholeSeconds(d time.Duration) string {
	return strconv.FormatInt(int64((d+time.Second-1)/time.Second), 10)
}

// respondOK writes v as JSON with status 200. It returns nil, so that handlers can end with it.
func respondOK(w http.ResponseWriter, v any) error {
	respond(w, http.StatusOK, api.MediaJSON, v)
	return nil
}

// respond writes v as JSON.
func respond(w http.ResponseWriter, status int, media string, v any) {
	respondBytes(w, status, media, encode(v))
}

// encode returns v as JSON with a newline. It panics if v can't be encoded.
func encode(v any) []byte {
	var b bytes.Buffer
	enc := json.NewEncoder(&b)
	enc.SetEscapeHTML(false)
	if err := enc.Encode(v); err != nil {
		panic(fmt.Sprintf("encoding %T: %v", v, err))
	}
	return b.Bytes()
}

// noStore is the Cache-Control of all responses. They share the slice to save memory.
var noStore = []string{"no-store"}

func respondBytes(w http.ResponseWriter, status int, media string, body []byte) {
	h := w.Header()
	v := []string{media, strconv.Itoa(len(body))}
	h["Content-Type"], h["Content-Length"], h["Cache-Control"] = v[:1:1], v[1:], noStore
	w.WriteHeader(status)
	w.Write(body) // an error means that the caller disconnected
}

// recorder remembers the status of a response.
type recorder struct {
	http.ResponseWriter
	status int // 0 until the header is written
}

// WriteHeader implements [http.ResponseWriter].
func (w *recorder) WriteHeader(status int) {
	if w.status == 0 {
		w.status = status
	}
	w.ResponseWriter.WriteHeader(status)
}

// Write implements [http.ResponseWriter].
func (w *recorder) Write(b []byte) (int, error) {
	if w.status == 0 {
		w.status = http.StatusOK
	}
	return w.ResponseWriter.Write(b)
}

// Unwrap is for [http.ResponseController].
func (w *recorder) Unwrap() http.ResponseWriter { return w.ResponseWriter }

// validRequestID reports whether a caller's request id has 1 to 64 printable ASCII characters.
func validRequestID(id string) bool {
	if len(id) == 0 || len(id) > 64 {
		return false
	}
	for i := range len(id) {
		if id[i] < '!' || id[i] > '~' {
			return false
		}
	}
	return true
}

// newID returns 128 random bits as text. Don't use it for secrets.
func newID() string {
	var b [16]byte
	binary.LittleEndian.PutUint64(b[:], rand.Uint64())
	binary.LittleEndian.PutUint64(b[8:], rand.Uint64())
	return hex.EncodeToString(b[:])
}
