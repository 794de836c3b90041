package httpapi

import (
	"context"
	"log/slog"
	"net/http"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/wire"
	"github.com/rlstore/rlstore/limiter"
	"github.com/rlstore/rlstore/limiter/fairshare"
	"github.com/rlstore/rlstore/limiter/guard"
	"github.com/rlstore/rlstore/observe/audit"
	"github.com/rlstore/rlstore/observe/tracing"
)

// request is an HTTP request or a call on a stream, with its caller's identity and the resources that it holds.
type request struct {
	*http.Request // for a call, the one that has opened the stream
	guard.Identity

	ctx       context.Context
	handler   *Handler
	route     *Route
	query     query
	id        string        // X-Request-Id
	noForward bool          // fail instead of forwarding to a leader
	change    *audit.Change // for the audit log; nil if the request changes nothing
	reserved  int           // bytes of the caller's memory share

	start   time.Time
	spans   tracing.Spans
	observe func(status int, took time.Duration)
}

// Context returns the context with the request's spans and deadline. Putting it into Request would copy that.
func (r *request) Context() context.Context { return r.ctx }

// detached returns a request of the same caller for work that may outlive r. It holds none of r's resources.
func (r *request) detached(ctx context.Context) *request {
	return &request{Request: r.Request, Identity: r.Identity, ctx: ctx, handler: r.handler, id: r.id, start: time.Now()}
}

// reserve charges n more bytes to the caller's memory share, or fails if the share is used up.
func (r *request) reserve(n int) error {
	err := r.handler.entryPoint.Reserve(r.Caller(), n)
	if err == nil {
		r.reserved += n
	}
	return err
}

// bytesForBinary returns what to reserve at first for a call or a binary batch. A small one needs no more than a single
// take. In a stall, a thousand Go clients with one token have several each, and must still get to their outage
// fallback.
func bytesForBinary(length int64) int {
	const small = 512 // bytes
	if 0 <= length && length <= small {
		return fairshare.TakeBytes
	}
	return fairshare.RequestBytes
}

// release gives back what the request has reserved.
func (r *request) release() { r.handler.entryPoint.Release(r.Caller(), r.reserved) }

// releaseSurplus gives back what a small request no longer needs once it is decoded to b. Otherwise, the takes that
// wait in an outage would fill the caller's share, and later ones would never reach their outage fallback.
func (r *request) releaseSurplus(b *wire.Batch) {
	if r.reserved != fairshare.RequestBytes || r.route.Name == "take-batch" || r.route.Name == "mixed-batch" {
		return
	}
	r.reserved = limiter.WaitingBytes(b)
	r.handler.entryPoint.Release(r.Caller(), fairshare.RequestBytes-r.reserved)
}

// do passes a batch through the limiter's entry point.
func (r *request) do(b *wire.Batch, o limiter.Options) ([]byte, error) {
	o.NoForward, o.Reserved = r.noForward, true
	o.Began = r.start
	o.Refused = r.handler.refusedOps(r, b)
	r.releaseSurplus(b)
	reply, err := r.handler.entryPoint.Do(r.Context(), &r.Identity, b, o)
	r.handler.auditKeyEdits(r, b, o.Refused, reply, err)
	r.handler.auditImports(r, b, reply, err)
	return reply, err
}

// addIDs adds the request's path and ids to a problem.
func (r *request) addIDs(p *api.Problem) {
	p.Instance, p.RequestID, p.TraceID = r.URL.EscapedPath(), r.id, tracing.From(r.Context()).TraceID()
}

// logger returns a logger with the ids of a request.
func (r *request) logger() *slog.Logger {
	log := r.handler.Logger.With("request_id", r.id)
	if id := tracing.From(r.Context()).TraceID(); id != "" {
		log = log.With("trace_id", id)
	}
	return log
}

// maxWait is how long a request waits for shards to move or split. They carry on without it.
const maxWait = 10 * time.Minute

// longWait returns a context that outlasts the node's request timeout. It ends after maxWait, just before the
// caller's own timeout, or when the node stops.
func (r *request) longWait(w http.ResponseWriter) (context.Context, context.CancelFunc) {
	timeout, _ := timeoutOf(r.Request, maxWait) // bounded has checked the header
	rc := http.NewResponseController(w)
	rc.SetReadDeadline(time.Time{})
	rc.SetWriteDeadline(time.Now().Add(timeout + writeTimeout))
	ctx, cancel := context.WithTimeout(r.Request.Context(), timeout)
	if stopping, ok := ctx.Value(stoppingKey{}).(context.Context); ok {
		forget := context.AfterFunc(stopping, cancel)
		return ctx, func() { forget(); cancel() }
	}
	return ctx, cancel
}
