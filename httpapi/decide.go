package httpapi

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"strconv"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/limiter"
	"github.com/rlstore/rlstore/policy"
	"github.com/rlstore/rlstore/tracing"
)

func (s *service) take(w http.ResponseWriter, r *http.Request) error {
	var req takeRequest
	return s.serveDecision(w, r, api.Take, &req, func(opts limiter.Options) (*answer, error) {
		return s.runOne(r.Context(), api.Take, &req, nil, opts)
	})
}

// serveDecision serves operations that can be denied. It decodes a JSON body into req, then calls decide.
// A binary body can only have operations of this kind.
func (s *service) serveDecision(w http.ResponseWriter, r *http.Request, kind api.Kind, req any, decide func(limiter.Options) (*answer, error)) error {
	denied, err := denyStatus(r)
	if err != nil {
		return err
	}
	body, opts, err := readAndAwaitTurn(r, req)
	switch {
	case err != nil:
		return err
	case body != nil && denied != http.StatusOK:
		return api.NewProblem(api.InvalidRequest, "deny_status does not work with binary batches")
	case body != nil:
		return s.serveBinary(w, r, body, opts, kind)
	}
	a, err := decide(opts)
	if err != nil {
		return err
	}
	name, _ := api.CutAnonymous(a.set.Policy)
	if p, ok := s.Node.Catalog().Policies[name]; ok && slices.Contains(p.Doc.Headers, policy.XRateLimit) {
		a.setXRateLimit(w.Header())
	}
	return a.respondTake(w, r, denied)
}

func (s *service) takeBatch(w http.ResponseWriter, r *http.Request) error {
	var req batchRequest
	body, opts, err := readAndAwaitTurn(r, &req)
	if err != nil {
		return err
	}
	if body != nil {
		if hasReset(body) {
			if err := s.recheck(r); err != nil {
				return err
			}
		}
		return s.serveBinary(w, r, body, opts, anyKind)
	}
	res, err := s.runJSONBatch(r.Context(), &req, opts)
	if err != nil {
		return err
	}
	for i := range res.Results {
		if p := res.Results[i].Error; p != nil {
			p.Instance, p.RequestID = r.URL.EscapedPath(), w.Header().Get(api.HeaderRequestID)
			p.TraceID = tracing.From(r.Context()).TraceID()
		}
	}
	return respondOK(w, res)
}

func (s *service) peek(w http.ResponseWriter, r *http.Request) error {
	stale, err := wantsStale(r)
	if err != nil {
		return err
	}
	if !stale {
		return s.operation(api.Peek, bucketFields, peekResponse)(w, r)
	}
	var req takeRequest
	body, _, err := readAndAwaitTurn(r, bucketFields(&req))
	if err != nil {
		return err
	}
	if body != nil {
		return api.NewProblem(api.InvalidRequest, "consistency=stale does not work with binary batches")
	}
	b := batch{inline: s.AllowInline}
	if err := b.add(api.Peek, &req); err != nil {
		return err
	}
	callerOf(r.Context()).restrict(&b.Batch)
	reply, age, err := s.Limiter.StalePeek(&b.Batch)
	if err != nil {
		return err
	}
	a, err := onlyAnswer(reply, *req.Key)
	if err != nil {
		return err
	}
	ms := api.Millis(max(age, 0))
	return respondOK(w, api.PeekResponse{State: a.state(true), AgeMS: &ms})
}

// These return the part of a take request that a route accepts.
func bucketFields(t *takeRequest) any { return &t.keyRequest }
func refundFields(t *takeRequest) any { return &t.refundRequest }

func peekResponse(a *answer) any { return api.PeekResponse{State: a.state(true)} }
func resetResponse(*answer) any  { return api.ResetResponse{Reset: true} }
func refundResponse(a *answer) any {
	return api.RefundResponse{State: a.state(false), Refunded: a.res.Refunded, Duplicate: a.res.Duplicate}
}

// operation serves a single operation that can't be denied.
func (s *service) operation(kind api.Kind, fields func(*takeRequest) any, response func(*answer) any) serveFunc {
	return func(w http.ResponseWriter, r *http.Request) error {
		var req takeRequest
		binary, opts, err := readAndAwaitTurn(r, fields(&req))
		if err != nil {
			return err
		}
		if kind == api.Reset {
			if err := s.recheck(r); err != nil {
				return err
			}
		}
		if binary != nil {
			return s.serveBinary(w, r, binary, opts, kind)
		}
		a, err := s.runOne(r.Context(), kind, &req, nil, opts)
		if err != nil {
			return err
		}
		return respondOK(w, response(a))
	}
}

// runOne runs a single operation. h is its hold, if it creates one.
func (s *service) runOne(ctx context.Context, kind api.Kind, t *takeRequest, h *api.Hold, o limiter.Options) (*answer, error) {
	b := batch{inline: s.AllowInline, hold: h}
	if err := b.add(kind, t); err != nil {
		return nil, err
	}
	reply, err := s.runBatch(ctx, &b.Batch, o)
	if err != nil {
		return nil, err
	}
	a, err := onlyAnswer(reply, *t.Key)
	if err != nil {
		return nil, withErrors(err, t)
	}
	a.kind = kind
	return a, nil
}

// runBatch runs a batch. Operations that the caller must not do fail. The caller's turn ends here, because a
// slow reader of the response must not keep the caller's other requests waiting.
func (s *service) runBatch(ctx context.Context, b *api.Batch, o limiter.Options) ([]byte, error) {
	c := callerOf(ctx)
	c.restrict(b)
	b.Caller, o.Caller = c.id().Hash(), c.id()
	o.InPieces = b.N > limiter.Piece && s.turns.shared()
	defer c.endTurn()
	return s.Limiter.Do(ctx, b, o)
}

// withErrors adds all errors in limits from the request. Binary replies only have the first.
func withErrors(err error, t *takeRequest) error {
	if p, ok := err.(*api.Problem); ok && p.Code == api.InvalidPolicy && t.Limits != nil {
		if _, all := policy.ParseInline(t.Limits); all != nil {
			return all
		}
	}
	return err
}

// onlyAnswer returns the result, or error, of a single operation.
func onlyAnswer(reply []byte, key string) (*answer, error) {
	rep, err := api.DecodeReply(reply)
	if err != nil {
		return nil, err
	}
	a := &answer{key: key}
	if err := a.decodeNext(rep); err != nil {
		return nil, err
	}
	if a.res.Status == api.StatusError {
		return nil, api.NewProblem(a.res.Code, "%s", a.res.Detail)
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

// runJSONBatch runs a JSON batch. The caller can change the problems in the results.
func (s *service) runJSONBatch(ctx context.Context, req *batchRequest, o limiter.Options) (*api.BatchResponse, error) {
	n := len(req.Requests)
	if n == 0 || n > api.MaxBatch {
		return nil, api.NewProblem(api.InvalidRequest, "the batch has %d requests; it must have 1 to %d", n, api.MaxBatch)
	}
	b := batch{Batch: api.Batch{Atomic: req.Atomic}, inline: s.AllowInline}
	out := &api.BatchResponse{Results: make([]api.BatchResult, n)}
	for i := range req.Requests {
		if err := b.add(api.Take, &req.Requests[i]); err != nil {
			p := api.AsProblem(err)
			if req.Atomic {
				return nil, api.NewProblem(p.Code, "request %d: %s", i, p.Detail)
			}
			out.Results[i].Error = p
		}
	}
	if b.N == 0 {
		return out, nil
	}
	o.ErrorsAsResults = true
	reply, err := s.runBatch(ctx, &b.Batch, o)
	if err != nil {
		return nil, err
	}
	rep, err := api.DecodeReply(reply)
	if err != nil {
		return nil, err
	}
	for i := range out.Results {
		if out.Results[i].Error != nil {
			continue
		}
		a := answer{key: *req.Requests[i].Key}
		if err := a.decodeNext(rep); err != nil {
			return nil, err
		}
		if a.res.Status == api.StatusError {
			p := api.AsProblem(withErrors(api.NewProblem(a.res.Code, "%s", a.res.Detail), &req.Requests[i]))
			if p.Code == api.NotLeader {
				to := s.Limiter.NotLeader(b.Policies[b.ref(&req.Requests[i])].Name, a.key)
				p.Leader, p.Shard, p.SlotMapVersion = to.Leader, to.Shard, to.SlotMapVersion
			}
			out.Results[i].Error = p
			continue
		}
		d := a.decision()
		out.Results[i].Decision = &d
	}
	return out, nil
}

// anyKind allows all kinds of operations in a binary batch.
const anyKind api.Kind = 0xff

// serveBinary runs a binary batch and sends a binary reply.
func (s *service) serveBinary(w http.ResponseWriter, r *http.Request, b *api.Batch, o limiter.Options, kind api.Kind) error {
	w.Header().Set(api.HeaderSlotMap, strconv.FormatUint(s.Node.Catalog().SlotMapVersion(), 10))
	if kind != anyKind {
		if err := checkKind(b, kind); err != nil {
			return err
		}
	}
	reply, err := s.runBatch(r.Context(), b, o)
	if err != nil {
		return s.Limiter.AddPolicies(b, err)
	}
	respondBytes(w, http.StatusOK, api.MediaBatch, reply)
	return nil
}

func hasReset(b *api.Batch) bool {
	for _, op := range b.All() {
		if op.Kind == api.Reset {
			return true
		}
	}
	return false
}

func checkKind(b *api.Batch, kind api.Kind) error {
	for i, op := range b.All() {
		if op.Kind != kind {
			return api.NewProblem(api.InvalidRequest, "operation %d is a %s, but this route only accepts %s; use /v1/take/batch", i, op.Kind, kind)
		}
	}
	return nil
}
