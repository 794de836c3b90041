package httpapi

import (
	"cmp"
	"fmt"
	"net/http"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/wire"
)

// opResult is an operation with its result, which will be sent as JSON.
type opResult struct {
	operation
	res   wire.Result
	set   *wire.SetInfo // nil if the result has no bucket state, for example after a reset
	ageMS *int64        // only for a stale peek
}

// decodeNext reads a's result from a reply. If the operation has failed, it returns that problem.
func (a *opResult) decodeNext(reply *wire.Reply) error {
	if ok, err := reply.Next(&a.res); !ok {
		return cmp.Or(err, fmt.Errorf("the reply has only %d results", reply.N))
	}
	if a.res.Code == api.InvalidPolicy && a.policy.Inline != nil { // the reply has only the first mistake
		if _, err := policy.ParseInline(a.policy.Inline); err != nil {
			return err
		}
	}
	if a.res.Status == wire.StatusError {
		return a.res.Problem()
	}
	if a.res.Status.HasLimits() {
		a.set = &reply.Sets[a.res.Set]
	}
	return nil
}

// response returns the body of a response with status 200.
func (a *opResult) response() any {
	res := &a.res
	switch a.Kind {
	case wire.Peek:
		return api.PeekResponse{State: a.state(true), AgeMS: a.ageMS}
	case wire.Refund:
		return api.RefundResponse{State: a.state(false), Refunded: res.Refunded, Duplicate: res.Duplicate}
	case wire.Reset:
		return api.ResetResponse{Reset: true}
	case wire.Reserve:
		if res.Hold != nil {
			return api.ReservationResponse{Decision: a.decision(), ReservationID: res.Hold.ID.Reservation()}
		}
	case wire.Acquire:
		if res.Hold != nil {
			return api.PermitResponse{Decision: a.decision(), PermitID: res.Hold.ID.Permit()}
		}
	case wire.Settle, wire.Cancel:
		return api.SettleResponse{
			Committed: res.Hold.Committed, Refunded: res.Hold.Refunded, Charged: res.Hold.Charged,
			Duplicate: res.Duplicate, Commit: res.Commit,
		}
	case wire.Renew, wire.Extend:
		return api.RenewResponse{Renewed: true, TTLMS: a.Hold.TTLMS, Commit: res.Commit}
	case wire.Release:
		return api.ReleaseResponse{Released: true, Duplicate: res.Duplicate, Commit: res.Commit}
	}
	return a.decision() // a take or a denial
}

// state returns the state of the bucket. It lists all limits if there are several or listLimits is set.
func (a *opResult) state(listLimits bool) api.State {
	binding, info := &a.res.Limits[a.res.Binding], &a.set.Limits[a.res.Binding]
	s := api.State{
		Policy: a.set.Policy, Key: a.Key,
		Limit: info.Burst, Remaining: binding.Remaining,
		RetryAfterMS: ceilDiv(binding.RetryAfterUS, 1e3), ResetAfterMS: ceilDiv(binding.ResetAfterUS, 1e3),
		Mode: a.set.ModeName(), Source: api.SourceStore, PolicyRevision: a.set.Revision,
		Commit: a.res.Commit,
	}
	if a.set.Source == wire.FromOverflow {
		s.Source = api.SourceOverflow
	}
	if listLimits || len(a.set.Limits) > 1 {
		for i, l := range a.res.Limits {
			s.Limits = append(s.Limits, api.LimitState{
				Name: a.set.Limits[i].Name, Limit: a.set.Limits[i].Burst, Remaining: l.Remaining, Unit: a.set.Limits[i].Unit,
				RetryAfterMS: ceilDiv(l.RetryAfterUS, 1e3), ResetAfterMS: ceilDiv(l.ResetAfterUS, 1e3),
			})
		}
	}
	return s
}

func (a *opResult) decision() api.Decision {
	d := api.Decision{
		Allowed: a.res.Allowed(a.set), State: a.state(false), Duplicate: a.res.Duplicate,
		WaitMS: ceilDiv(a.res.WaitUS, 1e3), Shadowed: a.res.Shadowed,
	}
	d.Source = a.set.SourceName()
	return d
}

// denial is a denied take as a problem document.
type denial struct {
	api.Decision
	*api.Problem
	Violated []string `json:"violated-policies"` // names of the limits that denied the take
}

// quotaExceeded and violated-policies are defined by draft-ietf-httpapi-ratelimit-headers.
const quotaExceeded = "https://iana.org/assignments/http-problem-types#quota-exceeded"

// respondDenied reports a denial with the status that the caller asked for, "403" or "429".
func (a *opResult) respondDenied(w http.ResponseWriter, r *request, status string) {
	d := a.decision()
	w.Header().Set("Retry-After", decimal(a.waitSeconds(a.res.Binding)))
	if status == "403" {
		respond(w, http.StatusForbidden, api.MediaJSON, d)
		return
	}
	binding := &a.set.Limits[a.res.Binding]
	format := "limit %q of policy %q has %d of %d tokens left; retry in %d ms"
	if binding.Algorithm == wire.Concurrency {
		format = "limit %q of policy %q has %d of %d permits left; retry when one is released or expires, in %d ms or less"
	}
	p := api.NewProblem(api.QuotaExceeded, format, binding.Name, d.Policy, d.Remaining, d.Limit, d.RetryAfterMS)
	p.Type = quotaExceeded
	r.stamp(p)
	var violated []string
	for i, limit := range a.res.Limits {
		if limit.RetryAfterUS > 0 {
			violated = append(violated, a.set.Limits[i].Name)
		}
	}
	respond(w, p.Status, api.MediaProblem, denial{d, p, violated})
}
