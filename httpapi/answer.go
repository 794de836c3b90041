package httpapi

import (
	"fmt"
	"net/http"

	"github.com/rlstore/rlstore/api"
)

// answer is a result that will be sent as JSON.
type answer struct {
	kind api.Kind // only set for reservations and permits
	key  string
	res  api.Result
	set  *api.SetInfo // nil if the result has no bucket state, for example after a reset
}

// state returns the state of the bucket. It lists all limits if there are several or listLimits is set.
func (a *answer) state(listLimits bool) api.State {
	binding, info := &a.res.Limits[a.res.Binding], &a.set.Limits[a.res.Binding]
	s := api.State{
		Policy: a.set.Policy, Key: a.key,
		Limit: info.Burst, Remaining: binding.Remaining,
		RetryAfterMS: ceilDiv(binding.RetryAfter, 1e3), ResetAfterMS: ceilDiv(binding.ResetAfter, 1e3),
		Mode: a.set.ModeName(), Source: api.SourceStore, PolicyRevision: a.set.Revision,
		Commit: a.res.Commit,
	}
	if a.set.Source == api.FromOverflow {
		s.Source = api.SourceOverflow
	}
	if listLimits || len(a.set.Limits) > 1 {
		for i, l := range a.res.Limits {
			s.Limits = append(s.Limits, api.LimitState{
				Name: a.set.Limits[i].Name, Limit: a.set.Limits[i].Burst, Remaining: l.Remaining, Unit: a.set.Limits[i].Unit,
				RetryAfterMS: ceilDiv(l.RetryAfter, 1e3), ResetAfterMS: ceilDiv(l.ResetAfter, 1e3),
			})
		}
	}
	return s
}

func (a *answer) decision() api.Decision {
	d := api.Decision{
		Allowed: a.res.Status == api.StatusAllowed || a.res.Status == api.StatusHeld, State: a.state(false), Duplicate: a.res.Duplicate,
		WaitMS: ceilDiv(a.res.Wait, 1e3), Shadowed: a.res.Shadowed,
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

// respondTake answers a take. deniedStatus is the status for denials.
func (a *answer) respondTake(w http.ResponseWriter, r *http.Request, deniedStatus int) error {
	d := a.decision()
	a.setRateLimit(w.Header())
	if d.Allowed || deniedStatus == http.StatusOK {
		return respondOK(w, a.withHold(&d))
	}
	w.Header().Set("Retry-After", decimal(a.waitSeconds(a.res.Binding)))
	if deniedStatus != http.StatusTooManyRequests {
		respond(w, deniedStatus, api.MediaJSON, &d)
		return nil
	}
	problem := a.asDenial(&d)
	problem.Instance, problem.RequestID = r.URL.EscapedPath(), w.Header().Get(api.HeaderRequestID)
	respond(w, deniedStatus, api.MediaProblem, problem)
	return nil
}

func (a *answer) asDenial(d *api.Decision) denial {
	binding := &a.set.Limits[a.res.Binding]
	format := "limit %q of policy %q has %d of %d tokens left; retry in %d ms"
	if binding.Algorithm == api.Concurrency {
		format = "limit %q of policy %q has %d of %d permits left; retry when one is released or expires, in %d ms or earlier"
	}
	p := api.NewProblem(api.QuotaExceeded, format, binding.Name, d.Policy, d.Remaining, d.Limit, d.RetryAfterMS)
	p.Type = quotaExceeded
	var violated []string
	for i, limit := range a.res.Limits {
		if limit.RetryAfter > 0 {
			violated = append(violated, a.set.Limits[i].Name)
		}
	}
	return denial{Decision: *d, Problem: p, Violated: violated}
}

// singleAnswer returns the result, or error, of a single operation.
func singleAnswer(reply []byte, key string) (*answer, error) {
	rep, err := api.DecodeReply(reply)
	if err != nil {
		return nil, err
	}
	a := &answer{key: key}
	if err := a.decodeNext(rep); err != nil {
		return nil, err
	}
	if a.res.Status == api.StatusError {
		return nil, a.res.Problem()
	}
	return a, nil
}

// decodeNext sets a to the next result of rep.
func (a *answer) decodeNext(rep *api.Reply) error {
	ok, err := rep.Next(&a.res)
	if err != nil {
		return err
	}
	if !ok {
		return fmt.Errorf("the reply has only %d results", rep.N)
	}
	if !a.res.Status.Bare() {
		a.set = &rep.Sets[a.res.Set]
	}
	return nil
}
