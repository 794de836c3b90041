package httpapi

import (
	"log/slog"
	"net"
	"net/http"
	"sync"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/catalogfsm"
	"github.com/rlstore/rlstore/internal/access"
	"github.com/rlstore/rlstore/internal/clientip"
	"github.com/rlstore/rlstore/internal/tracing"
	"github.com/rlstore/rlstore/internal/wire"
)

// request is an HTTP request with its sender, their permissions, and the resources that it holds.
type request struct {
	*http.Request // nil for a Redis client

	service   *Service
	route     *Route
	id        string // X-Request-Id
	noForward bool   // fail instead of forwarding to a leader
	change    change // for the audit log; empty if the request changes nothing

	address      string            // the sender's IP address
	network      string            // see [clientip.Key]
	token        *api.Token        // nil if there is no valid token
	permissions  *api.Token        // token, or rootToken if auth is off
	credential   catalogfsm.Caller // the token for the catalog's log, valid or not
	rejectReason string            // why auth rejects the request, or would if it were on

	reservedBytes int    // of service.inFlight
	endTurn       func() // does nothing before awaitTurn
}

func (s *Service) newRequest(route *Route, remoteAddr string) *request {
	address := stripPort(remoteAddr)
	return &request{
		service: s, route: route, address: address, network: clientip.Key(clientip.Parse(address)),
		permissions: rootToken, endTurn: func() {},
	}
}

// caller identifies the sender for quotas and /v1/top.
func (r *request) caller() api.Caller {
	if r.token != nil {
		return api.Caller{Token: r.token.Name}
	}
	return api.Caller{Address: r.network}
}

func stripPort(address string) string {
	if host, _, err := net.SplitHostPort(address); err == nil {
		return host
	}
	return address
}

// reserve charges n more bytes to the caller's memory quota, or fails if it is used up.
func (r *request) reserve(n int) error {
	if !r.service.inFlight.Take(wire.CallerID(r.caller()), n) {
		r.service.Limiter.CountRejected(r.caller())
		return api.NewProblem(api.TooManyRequests,
			"your requests have used up your share of this node's memory; wait for some responses, or use another node")
	}
	r.reservedBytes += n
	return nil
}

// awaitTurn waits until the caller may run another batch.
func (r *request) awaitTurn() error {
	end, err := r.service.turns.Begin(r.Context(), wire.CallerID(r.caller()), r.reservedBytes)
	if err != nil {
		r.service.Limiter.CountRejected(r.caller())
		return err
	}
	r.endTurn = sync.OnceFunc(end)
	return nil
}

// release frees the request's turn and memory.
func (r *request) release() {
	r.endTurn()
	r.service.inFlight.Return(wire.CallerID(r.caller()), r.reservedBytes)
}

// canSee reports whether the caller may see a policy.
func (r *request) canSee(policy string) bool { return access.Sees(r.permissions, policy) }

// canSeeAll reports whether the caller may see all policies.
func (r *request) canSeeAll() bool { return len(r.permissions.Namespaces) == 0 }

// checkPolicy returns a problem if the caller must not use a policy.
func (r *request) checkPolicy(name string) error {
	if r.token != nil && r.rejectReason == "" && !access.Sees(r.token, name) {
		r.rejectReason = "outside its namespaces"
		r.service.rejections.add(r)
	}
	if denied := access.CheckPolicy(r.permissions, name); denied != nil {
		return denied
	}
	return nil
}

// restrict marks the forbidden operations of a batch, so that only those fail.
func (r *request) restrict(b *wire.Batch) {
	b.NoReset = !access.Has(r.permissions, api.RoleWrite)
	for i := range b.Policies {
		if err := r.checkPolicy(b.Policies[i].Name); err != nil {
			b.Policies[i].Denied = api.AsProblem(err)
		}
	}
}

// stamp adds the request's path and ids to a problem.
func (r *request) stamp(p *api.Problem) {
	p.Instance, p.RequestID, p.TraceID = r.URL.EscapedPath(), r.id, tracing.From(r.Context()).TraceID()
}

// logger returns a logger with the ids of a request.
func (r *request) logger() *slog.Logger {
	log := r.service.Logger.With("request_id", r.id)
	if id := tracing.From(r.Context()).TraceID(); id != "" {
		log = log.With("trace_id", id)
	}
	return log
}
