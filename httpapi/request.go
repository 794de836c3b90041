package httpapi

import (
	"log/slog"
	"net/http"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/audit"
	"github.com/rlstore/rlstore/internal/guard"
	"github.com/rlstore/rlstore/internal/limiter"
	"github.com/rlstore/rlstore/internal/tracing"
	"github.com/rlstore/rlstore/internal/wire"
)

// request is an HTTP request with its caller's identity and the resources that it holds.
type request struct {
	*http.Request
	guard.Identity

	handler   *Handler
	route     *Route
	query     query
	id        string       // X-Request-Id
	noForward bool         // fail instead of forwarding to a leader
	change    audit.Change // for the audit log; empty if the request changes nothing

	memoryBytes int    // bytes taken from handler.inFlight
	endTurn     func() // releases the request's turn; nil if it has none
}

// reauthorize checks the caller again, because its access token may have been revoked while the body was being
// read. Call it before a backup, and before any change outside the catalog. The catalog checks its own changes.
func (r *request) reauthorize() error {
	if _, err := r.handler.Catalog.FreshCatalog(); err != nil {
		return err
	}
	_, err := r.handler.Guard.Check(r.Request, r.route.Role, r.route.Scope)
	return err
}

// acquireMemory charges n more bytes to the caller's memory quota, or fails if the quota is used up.
func (r *request) acquireMemory(n int) error {
	if !r.handler.inFlight.Acquire(wire.CallerID(r.Caller()), n) {
		r.handler.Recorder.Rejected(r.Caller())
		return api.NewProblem(api.TooManyRequests,
			"your requests have used up your share of this node's memory; wait for some responses, or use another node")
	}
	r.memoryBytes += n
	return nil
}

// acquireTurn waits until the caller may run another batch.
func (r *request) acquireTurn() (err error) {
	if r.endTurn, err = r.handler.turns.Acquire(r.Context(), wire.CallerID(r.Caller()), r.memoryBytes); err != nil {
		r.handler.Recorder.Rejected(r.Caller())
	}
	return err
}

func (r *request) releaseTurn() {
	if r.endTurn != nil {
		r.endTurn()
		r.endTurn = nil
	}
}

// releaseQuota gives back the request's turn and memory.
func (r *request) releaseQuota() {
	r.releaseTurn()
	r.handler.inFlight.Release(wire.CallerID(r.Caller()), r.memoryBytes)
}

// forbiddenIn returns what the caller isn't allowed to do in a batch.
func (r *request) forbiddenIn(b *wire.Batch) limiter.Forbidden {
	f := limiter.Forbidden{Resets: !r.HasRole(api.RoleWrite)}
	for _, p := range b.Policies {
		if err := r.AdmitPolicy(p.Name); err != nil {
			if f.Policies == nil {
				f.Policies = map[string]*api.Problem{}
			}
			f.Policies[p.Name] = api.AsProblem(err)
		}
	}
	return f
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
