package httpapi

import (
	"context"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/limiter"
	"github.com/rlstore/rlstore/policy"
)

// runOne runs a single operation. hold is nil unless the operation creates one.
func (s *Service) runOne(ctx context.Context, kind api.Kind, req *takeRequest, hold *api.Hold) (*answer, error) {
	b := batchBuilder{allowInline: s.AllowInline, hold: hold}
	if err := b.add(kind, req); err != nil {
		return nil, err
	}
	reply, err := s.runBatch(ctx, &b.Batch, limiter.Options{})
	if err != nil {
		return nil, err
	}
	a, err := singleAnswer(reply, *req.Key)
	if err != nil {
		return nil, withInlineErrors(err, req)
	}
	a.kind = kind
	return a, nil
}

// runBatch runs a batch with the caller's permissions. It ends the caller's turn, so that a response that is
// read slowly doesn't hold up their other requests.
func (s *Service) runBatch(ctx context.Context, b *api.Batch, o limiter.Options) ([]byte, error) {
	c := callerOf(ctx)
	c.restrict(b)
	b.Caller, o.Caller, o.NoForward = c.id().Hash(), c.id(), c.noForward
	o.Chunked = b.N > limiter.ChunkOps && s.turns.shared()
	defer c.endTurn()
	return s.Limiter.Do(ctx, b, o)
}

// withInlineErrors replaces an error about inline limits with one that lists all their mistakes. A binary reply
// only carries the first.
func withInlineErrors(err error, req *takeRequest) error {
	if p, ok := err.(*api.Problem); ok && p.Code == api.InvalidPolicy && req.Limits != nil {
		if _, all := policy.ParseInline(req.Limits); all != nil {
			return all
		}
	}
	return err
}

// batchBuilder turns JSON requests into a batch for the limiter.
type batchBuilder struct {
	api.Batch
	allowInline bool           // whether requests may contain their own limits
	hold        *api.Hold      // for an operation that creates a hold; add sets its id
	refs        map[string]int // index in Policies by refID; nil if there is at most one policy
}

// add checks an operation and adds it. An error affects only this operation.
func (b *batchBuilder) add(kind api.Kind, req *takeRequest) error {
	switch {
	case req.Policy != nil && req.Limits != nil:
		return api.NewProblem(api.InvalidRequest, "set either policy or limits, not both")
	case req.Policy == nil && req.Limits == nil:
		return api.NewProblem(api.InvalidRequest, "policy is required")
	case !b.allowInline && (req.Limits != nil || api.IsExternal(*req.Policy)):
		return api.NewProblem(api.InvalidRequest,
			"this server does not accept limits in requests; use a policy, or start the server with --allow-inline-limits")
	case req.Limits != nil && req.Anonymous:
		return api.NewProblem(api.InvalidRequest, "anonymous only works with a policy, not with limits; remove it")
	case req.Key == nil:
		return api.NewProblem(api.InvalidRequest, "key is required")
	case req.RequestID != nil && *req.RequestID == "":
		return api.NewProblem(api.InvalidRequest, "request_id is empty; set it or remove the field")
	}
	if err := api.CheckMaxWait(req.MaxWaitMS); err != nil {
		return err
	}
	op := api.Op{Kind: kind, Key: *req.Key, Costs: api.NewCosts(req.Costs), MaxWait: req.MaxWaitMS, Overdraw: req.Overdraw}
	if kind == api.Take || kind == api.Refund || kind.MakesHold() {
		op.Cost = 1
	}
	if kind.MakesHold() {
		op.Hold = b.hold
		op.Hold.ID = newHoldID(op.Key)
	}
	op.Cost, op.RequestID = valueOr(req.Cost, op.Cost), valueOr(req.RequestID, "")
	if err := op.Check(); err != nil {
		return err
	}
	op.Policy = b.ref(req)
	b.Add(op)
	return nil
}

// ref returns the index of req's policy or limits in b.Policies. It adds them if necessary.
func (b *batchBuilder) ref(req *takeRequest) int {
	var ref api.PolicyRef
	switch {
	case req.Policy == nil:
		ref.Inline = req.Limits
	case req.Anonymous:
		ref.Name = api.Anonymous(*req.Policy)
	default:
		ref.Name = *req.Policy
	}
	switch {
	case len(b.Policies) == 0:
		b.Policies = []api.PolicyRef{ref}
		return 0
	case b.refs == nil:
		b.refs = map[string]int{refID(b.Policies[0]): 0}
	}
	id := refID(ref)
	if n, ok := b.refs[id]; ok {
		return n
	}
	n := len(b.Policies)
	b.Policies = append(b.Policies, ref)
	b.refs[id] = n
	return n
}

func refID(ref api.PolicyRef) string {
	if ref.Inline != nil {
		return "\x00" + string(ref.Inline)
	}
	return ref.Name
}
