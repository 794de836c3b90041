package httpapi

import (
	"fmt"
	"net/http"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/pipeline/multibudget"
	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/policy/policydoc"
	"github.com/rlstore/rlstore/internal/util/limitheader"
	"github.com/rlstore/rlstore/internal/wire"
)

// result is the response to a request, which will be sent as JSON.
type result struct {
	budgetResult // the tightest budget, or the one that says why the request has failed
	op           multibudget.Request
	budgets      multibudget.Response
	summary      multibudget.Summary
	ageMS        *int64 // only for a stale peek

	onlyBudget [1]multibudget.Result // saves an allocation for most requests
}

// budgetResult is the result of one budget.
type budgetResult struct {
	*wire.Result
	set *wire.LimitSet // nil if the result has no bucket state, for example after a reset
	key string
}

// read reads the response to res.op from a reply. If the request has failed, it returns that problem.
func (res *result) read(reply *wire.Reply) error {
	if res.budgets == nil {
		res.budgets = res.onlyBudget[:]
	}
	if err := res.budgets.Read(reply, res.op.Len()); err != nil {
		res.Result = new(wire.Result)
		return err
	}
	failure := res.budgets.Failure()
	if failure == nil {
		res.summary = res.budgets.Summarize()
		res.budgetResult = res.budget(res.summary.Top)
		return nil
	}
	res.Result = &failure.Result
	if res.Code == api.InvalidPolicy && res.op.Inline != "" { // the reply has only the first error
		if _, err := policydoc.ParseInline([]byte(res.op.Inline)); err != nil {
			return err
		}
	}
	return failure.Problem()
}

func (res *result) budget(i int) budgetResult {
	return budgetResult{&res.budgets[i].Result, res.budgets[i].Set, res.op.BudgetAt(i).Key}
}

// describe returns the state of the tightest budget. If there are several, it also lists them.
func (res *result) describe(state func(budgetResult) api.State) api.State {
	s := state(res.budgetResult)
	if len(res.budgets) > 1 {
		s.Budgets = make([]api.State, len(res.budgets))
		for i := range s.Budgets {
			s.Budgets[i] = state(res.budget(i))
		}
	}
	return s
}

// response returns the body of a response with status 200.
func (h *Handler) response(r *request, res *result) any {
	switch res.op.Kind {
	case wire.Peek:
		return api.PeekResponse{State: res.describe(budgetResult.stateWithUsed), AgeMS: res.ageMS}
	case wire.Refund:
		refund := api.RefundResponse{
			State: res.describe(budgetResult.storeState), Refunded: res.summary.Refunded, Duplicate: res.Duplicate,
		}
		if refund.Source != api.SourceOverride {
			refund.Source = res.set.Source.String()
		}
		return refund
	case wire.Reset:
		return api.ResetResponse{Reset: true}
	case wire.AddCredits, wire.VoidCredits:
		return api.CreditResponse{Grant: res.Grant.API(res.op.Key), Balance: res.Credits, Duplicate: res.Duplicate}
	case wire.Unblock:
		return api.UnblockResponse{Unblocked: true}
	case wire.Pause:
		return api.PauseResponse{PausedForMS: wire.CeilDiv(res.Limits[res.BindingIndex].ResetAfterUS, 1e3)}
	case wire.Reserve:
		if res.Hold != nil {
			return api.ReservationResponse{Decision: h.decision(r, res), ReservationID: res.Hold.ID.Reservation()}
		}
	case wire.Acquire:
		if res.Hold != nil {
			return api.PermitResponse{Decision: h.decision(r, res), PermitID: res.Hold.ID.Permit()}
		}
	case wire.CommitHold, wire.CancelReservation:
		return api.SettleResponse{
			Committed: res.Hold.Committed, Refunded: res.Hold.Refunded, Charged: res.Hold.Charged,
			Duplicate: res.Duplicate, Commit: res.Commit, Receipt: res.Receipt.Text(),
		}
	case wire.RenewPermit, wire.RenewReservation:
		return api.RenewResponse{Renewed: true, TTLMS: res.op.Hold.TTLMS, Commit: res.Commit}
	case wire.ReleasePermit:
		return api.ReleaseResponse{Released: true, Duplicate: res.Duplicate, Commit: res.Commit}
	}
	return h.decision(r, res) // a take or a denial
}

// state returns the state of the bucket. It lists all limits if there are several or listLimits is set.
func (res *budgetResult) state(listLimits bool) api.State {
	binding, limit := &res.Limits[res.BindingIndex], &res.set.Limits[res.BindingIndex]
	s := api.State{
		Policy: res.set.Policy, Key: res.key,
		Limit: limit.Burst, Remaining: binding.Remaining, Unit: limit.Unit,
		RetryAfterMS: wire.CeilDiv(binding.RetryAfterUS, 1e3), ResetAfterMS: wire.CeilDiv(binding.ResetAfterUS, 1e3),
		Mode: res.set.ModeName(), Source: res.set.StoreSourceName(), PolicyRevision: res.set.Revision,
		Commit: res.Commit,
	}
	if res.HasCredits(res.set) {
		s.Credits = new(res.Credits)
	}
	if listLimits || len(res.set.Limits) > 1 {
		for i, l := range res.Limits {
			limit := &res.set.Limits[i]
			s.Limits = append(s.Limits, api.LimitState{
				Name: limit.Name, Limit: limit.Burst, Remaining: l.Remaining, Unit: limit.Unit, Shadow: limit.Shadow,
				RetryAfterMS: wire.CeilDiv(l.RetryAfterUS, 1e3), ResetAfterMS: wire.CeilDiv(l.ResetAfterUS, 1e3),
			})
		}
	}
	return s
}

// storeState returns the state for a refund.
func (res budgetResult) storeState() api.State { return res.state(false) }

// stateWithUsed returns the state for a peek.
func (res budgetResult) stateWithUsed() api.State {
	s := res.state(true)
	for i := range s.Limits {
		s.Limits[i].Used = new(res.Used(res.set, i))
		if i < len(res.Held) {
			s.Limits[i].Held = &res.Held[i]
		}
	}
	s.Used = new(res.BindingUsed(res.set))
	return s
}

// decidedState returns the state for a decision, whose source is who has made it.
func (h *Handler) decidedState(res budgetResult) api.State {
	s := res.state(false)
	s.Source = res.set.SourceName()
	rule := res.set
	// Clients apply the rule to all keys. But an action's set is closed, and shadow mode may come from an override.
	if res.set.IsFromAction() || res.set.Enforcement == wire.EnforceShadow {
		if set, ok := h.host.LimitSet(rule.Policy); ok {
			rule = &set.LimitSet
		}
	}
	if fallback, forMS := rule.Fallback(); fallback != wire.FailClosed {
		s.OnUnavailable, s.OnUnavailableForMS = policy.FailureRules[fallback], forMS
	}
	return s
}

func (h *Handler) decision(r *request, res *result) api.Decision {
	d := api.Decision{
		Allowed: res.Allowed(res.set), State: res.describe(h.decidedState), Duplicate: res.Duplicate,
		WaitMS:   wire.CeilDiv(res.summary.WaitUS, 1e3),
		Shadowed: res.summary.Shadowed, ShadowedBy: res.summary.ShadowedBy,
		Receipt: res.budgets.Receipt(), Gates: res.budgets.Gates(&res.op.Op),
	}
	if res.op.Kind == wire.Take {
		d.RememberDenialMS = int64(res.RememberMS)
	}
	if d.WaitMS > 0 {
		own := res.budget(0)
		d.Refills = own.refills()
	}
	h.addHeadersIfAsked(r, res, &d)
	return d
}

// refills describes the limits that only time can refill.
func (res *budgetResult) refills() (list []api.Refill) {
	for _, l := range res.set.Limits {
		if l.Burst > 0 && !l.Shadow && !l.ReportsOverage && !l.Credits {
			list = append(list, api.Refill{Name: l.Name, Limit: l.Burst, WindowMS: l.Window().Milliseconds()})
		}
	}
	return list
}

// denial is a denied take as a problem document.
type denial struct {
	api.Decision
	*api.Problem
	Violated []string `json:"violated-policies"` // names of the limits that denied the take
}

// respondDenied reports a denial with the status that the caller asked for, "403" or "429".
func (res *result) respondDenied(w http.ResponseWriter, r *request, d api.Decision, status string) {
	w.Header().Set("Retry-After", res.retryAfter())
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
	case api.PauseLimit:
		p.Detail = fmt.Sprintf("the key is paused in policy %q; retry in %d ms", d.Policy, d.RetryAfterMS)
	case api.DenyLimit:
		p.Detail = fmt.Sprintf("an override of policy %q denies all takes of the key", d.Policy)
	}
	p.Type = limitheader.QuotaExceeded
	r.addIDs(p)
	respond(w, p.Status, api.MediaProblem, denial{d, p, res.budgets.HeaderLimits(nil).Violated()})
}
