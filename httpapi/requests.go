package httpapi

import (
	"encoding/json"

	"github.com/rlstore/rlstore/api"
)

// These types have the same fields as those in package api, but with pointers or raw JSON where a
// missing field differs from a zero value.

type keyRequest struct {
	Policy    *string         `json:"policy"`
	Limits    json.RawMessage `json:"limits"`
	Key       *string         `json:"key"`
	Anonymous bool            `json:"anonymous"`
}

type refundRequest struct {
	keyRequest
	Cost      *int64           `json:"cost"`
	Costs     map[string]int64 `json:"costs"`
	RequestID *string          `json:"request_id"`
}

type takeRequest struct {
	refundRequest
	MaxWaitMS int64 `json:"max_wait_ms"`
	Overdraw  bool  `json:"overdraw"`
}

type batchRequest struct {
	Atomic   bool          `json:"atomic"`
	Requests []takeRequest `json:"requests"`
}

type permitRequest struct {
	refundRequest
	TTL *string `json:"ttl"`
}

type reservationRequest struct {
	permitRequest
	OnExpiry *string `json:"on_expiry"`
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
		return api.NewProblem(api.InvalidRequest, "this server does not accept limits in requests; use a policy, or start the server with --allow-inline-limits")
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
	if req.Cost != nil {
		op.Cost = *req.Cost
	}
	if req.RequestID != nil {
		op.RequestID = *req.RequestID
	}
	if err := op.Check(); err != nil {
		return err
	}
	op.Policy = b.ref(req)
	b.Add(op)
	return nil
}

// ref returns the index of t's policy or limits in b.Policies. It adds them if necessary.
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
