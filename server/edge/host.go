package edge

import (
	"context"
	"net/http"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/httpapi"
	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/wire"
)

const routeAdvice = " on an edge, which only decides takes; " +
	"use the cluster for everything else, and for the Go client and the command line. " + httpapi.HowToTake

// WithTimeout sets a deadline only if the caller asks for one. The client has its own timeout.
func (*entryPoint) WithTimeout(r *httpapi.Request, timeout time.Duration) (context.Context, context.CancelFunc) {
	if r.Header[api.HeaderTimeout] == nil {
		return r.Context(), func() {}
	}
	return context.WithTimeout(r.Context(), timeout)
}

// ReadOperations accepts only JSON, because an edge couldn't recognize the retries of a session. Callers are never
// queued, because they all have the same token.
func (*entryPoint) ReadOperations(r *httpapi.Request, v any, optional bool) (*wire.Batch, error) {
	return nil, r.ReadJSON(v, optional)
}

// CheckSettings lets a check fail open without a take, because only its policy could say what its key is.
func (d *entryPoint) CheckSettings(r *httpapi.Request, name string) (api.HTTPSettings, error) {
	settings, err := d.PolicyHTTP(r.Context(), name, 0)
	if err == errOutage && d.home.AssumesOpen(name) {
		d.recorder.Decided(name, api.SourceOpen, true, false)
		return settings, httpapi.ErrSkipPolicy
	}
	return settings, err
}

func (*entryPoint) LimitSet(string) (*policy.Set, bool) { return nil, false }

func (d *entryPoint) PeekHeld(r *httpapi.Request, body any, afterMS uint32) (any, error) {
	return d.home.PeekHeld(r.Context(), body, int64(afterMS))
}

func (d *entryPoint) ListCredits(w http.ResponseWriter, r *httpapi.Request) error {
	if params := r.URL.Query(); params.Get("policy") != "" && !params.Has("key") {
		return errOneKey
	}
	q, err := r.CreditQuery()
	if err != nil {
		return err
	}
	list, err := d.home.Credits(r.Context(), q.Policy, q.Key)
	if err != nil {
		return err
	}
	return httpapi.RespondOK(w, list)
}

var errOneKey = api.NewProblem(api.InvalidRequest,
	"an edge lists only the credits of one key; set key, or ask the cluster")

// ReadyInOutage stands in for ready with FailOpen, so it must still stop a rollout with a wrong token or CA.
func (d *entryPoint) ReadyInOutage() []api.ReadinessCheck {
	if len(d.edge.FailOpen) == 0 || d.edge.isOutage.Load() {
		return nil
	}
	return d.edge.ready()
}

func (*entryPoint) ExplainNoLeader() string { return "" }

// Explain serves only middleware, which checks its fallback key. Callers have no other business with overrides and bans.
func (d *entryPoint) Explain(w http.ResponseWriter, r *httpapi.Request) error {
	var take api.ExplainRequest
	if err := r.ReadJSON(&take, false); err != nil {
		return err
	}
	if !take.Fallback {
		return api.NewProblem(api.NotFound, "takes can't be explained"+routeAdvice)
	}
	explanation, err := d.home.Explain(r.Context(), take)
	if err != nil {
		return err
	}
	explanation.Override, explanation.Ban, explanation.LimitsFrom = nil, nil, nil
	explanation.Bans, explanation.Wider = nil, nil
	return httpapi.RespondOK(w, explanation)
}
