package httpapi

import (
	"net/http"
	"slices"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/policy"
)

func (s *Service) take(w http.ResponseWriter, r *http.Request) error {
	var req takeRequest
	return s.serveDecision(w, r, api.Take, &req, func() (*answer, error) {
		return s.runOne(r.Context(), api.Take, &req, nil)
	})
}

// serveDecision serves operations that can be denied. It decodes a JSON body into req, then calls decide.
// A binary body may only contain operations of the given kind.
func (s *Service) serveDecision(w http.ResponseWriter, r *http.Request, kind api.Kind, req any,
	decide func() (*answer, error)) error {
	deniedStatus, err := denyStatus(r)
	if err != nil {
		return err
	}
	binary, err := readAndAdmit(r, req)
	switch {
	case err != nil:
		return err
	case binary != nil && deniedStatus != http.StatusOK:
		return api.NewProblem(api.InvalidRequest, "deny_status does not work with binary batches")
	case binary != nil:
		return s.serveBinary(w, r, binary, kind)
	}
	a, err := decide()
	if err != nil {
		return err
	}
	name, _ := api.CutAnonymous(a.set.Policy)
	if p, ok := s.Node.Catalog().Policies[name]; ok && slices.Contains(p.Doc.Headers, policy.XRateLimit) {
		a.setXRateLimit(w.Header())
	}
	return a.respondTake(w, r, deniedStatus)
}

func (s *Service) peek(w http.ResponseWriter, r *http.Request) error {
	stale, err := wantsStale(r)
	if err != nil {
		return err
	}
	if !stale {
		return s.operationHandler(api.Peek, keyFields, peekResponse)(w, r)
	}
	return s.stalePeek(w, r)
}

// stalePeek answers from this node's own replica.
func (s *Service) stalePeek(w http.ResponseWriter, r *http.Request) error {
	var req takeRequest
	binary, err := readAndAdmit(r, keyFields(&req))
	if err != nil {
		return err
	}
	if binary != nil {
		return api.NewProblem(api.InvalidRequest, "consistency=stale does not work with binary batches")
	}
	b := batchBuilder{allowInline: s.AllowInline}
	if err := b.add(api.Peek, &req); err != nil {
		return err
	}
	callerOf(r.Context()).restrict(&b.Batch)
	reply, age, err := s.Limiter.StalePeek(&b.Batch)
	if err != nil {
		return err
	}
	a, err := singleAnswer(reply, *req.Key)
	if err != nil {
		return withInlineErrors(err, &req)
	}
	ms := api.Millis(max(age, 0))
	return respondOK(w, api.PeekResponse{State: a.state(true), AgeMS: &ms})
}

// These return the part of a take request that a route accepts.
func keyFields(req *takeRequest) any  { return &req.keyRequest }
func costFields(req *takeRequest) any { return &req.costRequest }

func peekResponse(a *answer) any { return api.PeekResponse{State: a.state(true)} }
func resetResponse(*answer) any  { return api.ResetResponse{Reset: true} }
func refundResponse(a *answer) any {
	return api.RefundResponse{State: a.state(false), Refunded: a.res.Refunded, Duplicate: a.res.Duplicate}
}

// operationHandler serves a single operation that can't be denied.
func (s *Service) operationHandler(kind api.Kind, fields func(*takeRequest) any, response func(*answer) any) serveFunc {
	return func(w http.ResponseWriter, r *http.Request) error {
		var req takeRequest
		binary, err := readAndAdmit(r, fields(&req))
		if err != nil {
			return err
		}
		if kind == api.Reset {
			if err := s.reauthorize(r); err != nil {
				return err
			}
		}
		if binary != nil {
			return s.serveBinary(w, r, binary, kind)
		}
		a, err := s.runOne(r.Context(), kind, &req, nil)
		if err != nil {
			return err
		}
		return respondOK(w, response(a))
	}
}
