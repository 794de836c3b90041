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
	"strings"
	"time"

	"go.opentelemetry.io/otel/attribute"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/limiter/fairshare"
	"github.com/rlstore/rlstore/limiter/guard"
	"github.com/rlstore/rlstore/observe/tracing"
)

// wrap adds what all routes share: tracing, authorization, metrics, logging, auditing and error responses.
func (h *Handler) wrap(route *Route, f routeFunc) http.Handler {
	metered := h.meter(route)
	return http.HandlerFunc(func(rw http.ResponseWriter, raw *http.Request) {
		w := &statusRecorder{ResponseWriter: rw}
		r := &request{Request: raw, ctx: raw.Context(), handler: h, id: requestID(raw), start: time.Now()}
		claim := h.Guard.ClaimOf(raw)
		err := r.begin(metered, &claim, traceParents(raw))
		w.Header()[api.HeaderRequestID] = []string{r.id}
		defer func() { r.end(cmp.Or(w.status, http.StatusOK), err) }() // net/http's default, if nothing was written
		if err == nil {
			err = h.runRoute(w, r, f)
		} else if route.Name == "metrics" && api.AsProblem(err).Code == api.NoLeader && !h.Catalog.CatalogUsable() {
			err = h.runRoute(w, r, (*Handler).servePublicMetrics)
		}
		h.writeAudit(r, err)
		if err != nil {
			h.respondError(w, r, err)
		}
	})
}

// meteredRoute is a route with its metrics in one handler.
type meteredRoute struct {
	*Route
	observe func(status int, took time.Duration)
}

func (h *Handler) meter(route *Route) meteredRoute {
	return meteredRoute{route, h.httpMetrics.addRoute(route.Name)}
}

// begin starts the spans of a request, and checks its caller. Call [request.end] even if it fails.
func (r *request) begin(route meteredRoute, claim *guard.Claim, traceParents string) (err error) {
	r.route, r.observe = route.Route, route.observe
	isTraced := r.handler.Tracer != nil || traceParents != ""
	if isTraced && strings.HasPrefix(route.Path, "/v1/") { // probes and scrapes have no spans
		r.ctx, r.spans = tracing.Serve(r.ctx, r.handler.Tracer, route.Method+" "+route.Path, traceParents)
	}
	r.Identity, err = r.handler.admit(r.Request, claim, route.Route)
	return err
}

// end records how a request has ended.
func (r *request) end(status int, err error) {
	if r.spans != nil {
		endSpans(r.spans, r.route, status, err)
	}
	took := time.Since(r.start)
	r.observe(status, took)
	if r.handler.Logger.Enabled(r.Context(), slog.LevelDebug) {
		r.logger().Debug("request", "route", r.route.Name, "method", r.Method, "status", status, "took", took,
			"remote", r.RemoteAddr)
	}
}

// admit finds out who sent a request. The role that a binary batch needs depends on its operations, which the limiter
// checks.
func (h *Handler) admit(r *http.Request, claim *guard.Claim, route *Route) (guard.Identity, error) {
	if isBinaryBatch(r, route) {
		return claim.AdmitBatch()
	}
	identity, err := claim.Admit(route.Role, route.Scope)
	if err == nil || route.Name != "check" {
		return identity, err
	}
	// A node that is starting can't check tokens yet. Our clients then ask another node, but most proxies don't.
	if api.AsProblem(err).Code == api.NoLeader && h.Limiter.AwaitCatalog(r.Context(), false) == nil {
		return claim.Admit(route.Role, route.Scope)
	}
	return identity, err
}

func isBinaryBatch(r *http.Request, route *Route) bool {
	return route.Name == "take-batch" && r.Header.Get("Content-Type") == api.MediaBatch
}

// recoverTo turns a panic into an error, except [http.ErrAbortHandler]. It must be deferred.
func (r *request) recoverTo(err *error) {
	switch p := recover(); p {
	case nil:
	case http.ErrAbortHandler:
		panic(p)
	default:
		r.logger().Error("request panicked", "path", r.URL.Path, "panic", fmt.Sprint(p), "stack", string(debug.Stack()))
		*err = api.NewProblem(api.Internal, "the server hit a bug; its log has details for this request_id")
	}
}

// runRoute parses the query and calls f.
func (h *Handler) runRoute(w *statusRecorder, r *request, f routeFunc) (err error) {
	defer r.recoverTo(&err)
	if r.URL.RawQuery != "" && r.route != noRoute {
		if err := r.query.parse(r.URL.RawQuery, r.route.Query); err != nil {
			return r.withExample(api.AsProblem(err))
		}
	}
	return f(h, w, r)
}

// bounded wraps the handlers of boundedRoutes. It charges a request to the caller's memory share, and applies the
// headers that set its deadline and forbid forwarding.
func bounded(f routeFunc) routeFunc {
	return func(h *Handler, w http.ResponseWriter, r *request) error {
		bytes := fairshare.RequestBytes
		if isBinaryBatch(r.Request, r.route) {
			bytes = bytesForBinary(r.ContentLength)
		}
		if err := r.reserve(bytes); err != nil {
			return err
		}
		defer r.release()
		forward := r.Header.Get(api.HeaderForward)
		if forward != "" && forward != "never" {
			return api.NewProblem(api.InvalidRequest,
				"%s is %.80q; the only valid value is never", api.HeaderForward, forward)
		}
		timeout, err := timeoutOf(r.Request, h.RequestTimeout)
		if err != nil {
			return err
		}
		var cancel context.CancelFunc
		r.ctx, cancel = h.host.WithTimeout(r, timeout)
		defer cancel()
		r.noForward = forward == "never"
		return f(h, w, r)
	}
}

// statusRecorder remembers the status of a response.
type statusRecorder struct {
	http.ResponseWriter
	status int // 0 until the header is written
}

func (w *statusRecorder) WriteHeader(status int) {
	w.status = cmp.Or(w.status, status)
	w.ResponseWriter.WriteHeader(status)
}

func (w *statusRecorder) Write(b []byte) (int, error) {
	w.status = cmp.Or(w.status, http.StatusOK)
	return w.ResponseWriter.Write(b)
}

// Unwrap is for [http.ResponseController].
func (w *statusRecorder) Unwrap() http.ResponseWriter { return w.ResponseWriter }

// requestID returns the caller's id if it has 1 to 64 printable ASCII characters, and otherwise a new one.
func requestID(r *http.Request) string {
	id := r.Header.Get(api.HeaderRequestID)
	if id == "" || len(id) > 64 || strings.ContainsFunc(id, func(c rune) bool { return c < '!' || c > '~' }) {
		return newID()
	}
	return id
}

// newID returns 128 random bits as text. Don't use it for secrets.
func newID() string {
	var id [16]byte
	binary.LittleEndian.PutUint64(id[:], rand.Uint64())
	binary.LittleEndian.PutUint64(id[8:], rand.Uint64())
	return hex.EncodeToString(id[:])
}

// timeoutOf returns the timeout for a request: a bit less than the caller waits, so that the answer
// arrives in time, and at most the node's own timeout.
func timeoutOf(r *http.Request, limit time.Duration) (time.Duration, error) {
	h := r.Header[api.HeaderTimeout]
	if h == nil {
		return limit, nil
	}
	d, err := time.ParseDuration(h[0])
	if err != nil || d <= 0 || len(h) > 1 {
		return 0, api.NewProblem(api.InvalidRequest,
			`invalid %s %.80q; use a single duration above 0, such as "1500ms"`, api.HeaderTimeout, h)
	}
	return min(d-min(d/10, 100*time.Millisecond), limit), nil
}

// traceParents returns the traceparents in the headers, separated by commas.
func traceParents(r *http.Request) string {
	parents := r.Header.Get(api.HeaderTrace)
	if more := r.Header.Get(api.HeaderTraces); more != "" {
		parents += "," + more
	}
	return parents
}

func endSpans(spans tracing.Spans, route *Route, status int, err error) {
	if status < http.StatusInternalServerError {
		err = nil // by convention, a caller's mistake is not the server's error
	}
	spans.End(err, attribute.String("http.request.method", route.Method), attribute.String("http.route", route.Path),
		attribute.Int("http.response.status_code", status))
}
