package httpapi

import (
	"cmp"
	"fmt"
	"net/http"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/policydoc"
	"github.com/rlstore/rlstore/internal/util/limitheader"
	"github.com/rlstore/rlstore/internal/wire"
)

// result is an operation's result, which will be sent as JSON.
type result struct {
	wire.Result
	op    operation
	set   *wire.LimitSet // nil if the result has no bucket state, for example after a reset
	ageMS *int64         // only for a stale peek

	budgets []result // if the request has several; the fields above are then those of the tightest one
}

// decodeNext reads the result from a reply. If the operation has failed, it returns that problem.
func (res *result) decodeNext(reply *wire.Reply) error {
	if ok, err := reply.Next(&res.Result); !ok {
		return cmp.Or(err, fmt.Errorf("the reply has only %d results", reply.N))
	}
	if res.Code == api.InvalidPolicy && res.op.policy.Inline != nil { // the reply has only the first error
		if _, err := policydoc.ParseInline(res.op.policy.Inline); err != nil {
			return err
		}
	}
	if res.Status == wire.StatusError {
		return res.Problem()
	}
	if res.Status.HasLimits() {
		res.set = &reply.Sets[res.SetIndex]
		res.ClearRetriesIfExempt(res.set)
	}
	return nil
}

// response returns the body of a response with status 200.
func (res *result) response() any {
	switch res.op.Kind {
	case wire.Peek:
		return api.PeekResponse{State: res.stateWithUsed(), AgeMS: res.ageMS}
	case wire.Refund:
		r := api.RefundResponse{State: res.state(false), Refunded: res.Refunded, Duplicate: res.Duplicate}
		if r.Source != api.SourceOverride {
			r.Source = res.set.Source.String()
		}
		return r
	case wire.Reset:
		return api.ResetResponse{Reset: true}
	case wire.AddCredits, wire.VoidCredits:
		return api.CreditResponse{Grant: res.Grant.API(res.op.Key), Balance: res.Credits, Duplicate: res.Duplicate}
	case wire.Unblock:
		return api.UnblockResponse{Unblocked: true}
	case wire.Reserve:
		if res.Hold != nil {
			return api.ReservationResponse{Decision: res.decision(), ReservationID: res.Hold.ID.Reservation()}
		}
	case wire.Acquire:
		if res.Hold != nil {
			return api.PermitResponse{Decision: res.decision(), PermitID: res.Hold.ID.Permit()}
		}
	case wire.CommitHold, wire.CancelReservation:
		return api.SettleResponse{
			Committed: res.Hold.Committed, Refunded: res.Hold.Refunded, Charged: res.Hold.Charged,
			Duplicate: res.Duplicate, Commit: res.Commit,
		}
	case wire.RenewPermit, wire.RenewReservation:
		return api.RenewResponse{Renewed: true, TTLMS: res.op.Hold.TTLMS, Commit: res.Commit}
	case wire.ReleasePermit:
		return api.ReleaseResponse{Released: true, Duplicate: res.Duplicate, Commit: res.Commit}
	}
	return res.decision() // a take or a denial
}

// state returns the state of the bucket. It lists all limits if there are several or listLimits is set.
func (res *result) state(listLimits bool) api.State {
	binding, limit := &res.Limits[res.BindingIndex], &res.set.Limits[res.BindingIndex]
	s := api.State{
		Policy: res.set.Policy, Key: res.op.Key,
		Limit: limit.Burst, Remaining: binding.Remaining, Unit: limit.Unit,
		RetryAfterMS: ceilDiv(binding.RetryAfterUS, 1e3), ResetAfterMS: ceilDiv(binding.ResetAfterUS, 1e3),
		Mode: res.set.ModeName(), Source: res.set.StoreSourceName(), PolicyRevision: res.set.Revision,
		Commit: res.Commit,
	}
	if res.HasCredits(res.set) {
		s.Credits = new(res.Credits)
	}
	if res.budgets != nil {
		s.Budgets = make([]api.State, len(res.budgets))
		for i := range res.budgets {
			s.Budgets[i] = res.budgets[i].state(listLimits)
		}
	}
	if listLimits || len(res.set.Limits) > 1 {
		for i, l := range res.Limits {
			limit := &res.set.Limits[i]
			s.Limits = append(s.Limits, api.LimitState{
				Name: limit.Name, Limit: limit.Burst, Remaining: l.Remaining, Unit: limit.Unit, Shadow: limit.Shadow,
				RetryAfterMS: ceilDiv(l.RetryAfterUS, 1e3), ResetAfterMS: ceilDiv(l.ResetAfterUS, 1e3),
			})
		}
	}
	return s
}

// stateWithUsed returns the state for a peek.
func (res *result) stateWithUsed() api.State {
	s := res.state(true)
	for i := range s.Limits {
		s.Limits[i].Used = new(res.Used(res.set, i))
	}
	s.Used = s.Limits[res.BindingIndex].Used
	for i := range res.budgets {
		s.Budgets[i] = res.budgets[i].stateWithUsed()
	}
	return s
}

func (res *result) decision() api.Decision {
	d := api.Decision{
		Allowed: res.Allowed(res.set), State: res.state(false), Duplicate: res.Duplicate,
		WaitMS: ceilDiv(res.WaitUS, 1e3), Shadowed: res.Shadowed, Receipt: res.Receipt.Text(),
	}
	d.Source = res.set.SourceName()
	if i := res.ShadowedBy(res.set); i >= 0 {
		d.ShadowedBy = res.set.Limits[i].Name
	}
	if res.budgets != nil {
		res.addBudgets(&d)
	}
	return d
}

// denial is a denied take as a problem document.
type denial struct {
	api.Decision
	*api.Problem
	Violated []string `json:"violated-policies"` // names of the limits that denied the take
}

// respondDenied reports a denial with the status that the caller asked for, "403" or "429".
func (res *result) respondDenied(w http.ResponseWriter, r *request, status string) {
	d := res.decision()
	res.setRetryAfter(w.Header())
	if status == "403" {
		respond(w, http.StatusForbidden, api.MediaJSON, d)
		return
	}
	binding := &res.set.Limits[res.BindingIndex]
	format := "limit %q of policy %q has %d of %d tokens left; retry in %d ms"
	if binding.Algorithm.Traits().Permits {
		format = "limit %q of policy %q has %d of %d permits left; " +
			"retry when one is released or expires, in %d ms or less"
	}
	p := api.NewProblem(api.QuotaExceeded, format, binding.Name, d.Policy, d.Remaining, d.Limit, d.RetryAfterMS)
	if binding.Credits {
		p.Detail = fmt.Sprintf("limit %q of policy %q has %d tokens left, including credits; add credits, or retry in %d ms",
			binding.Name, d.Policy, d.Remaining, d.RetryAfterMS)
	}
	switch binding.Name {
	case api.BlockLimit:
		p.Detail = fmt.Sprintf("policy %q has blocked the key after a denial; retry in %d ms", d.Policy, d.RetryAfterMS)
	case api.DenyLimit:
		p.Detail = fmt.Sprintf("an override of policy %q denies all takes of the key", d.Policy)
	}
	p.Type = limitheader.QuotaExceeded
	r.addIDs(p)
	var violated []string
	for i, limit := range res.Limits {
		if limit.RetryAfterUS > 0 && !res.set.Limits[i].Shadow {
			violated = append(violated, res.set.Limits[i].Name)
		}
	}
	respond(w, p.Status, api.MediaProblem, denial{d, p, violated})
}
