package client

import (
	"cmp"
	"time"

	"github.com/rlstore/rlstore/api"
)

// Request is one take of a batch.
type Request struct {
	Policy    string           // empty with Limits
	Key       string           // who is charged, such as "user:42"
	Cost      int64            // 0 means 1
	RequestID string           // see [RequestID]; usually empty
	MaxWait   time.Duration    // see [MaxWait]
	Limits    []api.Limit      // inline limits instead of Policy; see [Inline]
	Anonymous bool             // see [Anonymous]
	Overdraw  bool             // see [Overdraw]
	Costs     map[string]int64 // see [Costs]

	kind api.Kind // a take, unless it comes from Decide
}

// policy returns the policy name to send, which differs for anonymous requests.
func (r *Request) policy() string {
	if r.Anonymous {
		return api.Anonymous(r.Policy)
	}
	return r.Policy
}

// isPlainTake reports whether r can be decided from memory. It avoids the cost of building an item.
func (r *Request) isPlainTake() bool {
	return r.kind == api.Take && r.Cost >= 0 &&
		r.RequestID == "" && r.MaxWait == 0 && !r.Overdraw && r.Costs == nil && r.Limits == nil
}

// item returns the operation for a request.
func (r *Request) item() item {
	it := item{policy: r.policy(), Op: api.Op{
		Kind: r.kind, Key: r.Key, Cost: cmp.Or(r.Cost, 1), Costs: api.NewCosts(r.Costs),
		RequestID: r.RequestID, MaxWait: wholeMillis(r.MaxWait), Overdraw: r.Overdraw,
	}}
	if r.Limits != nil {
		it.setInline(r.Limits)
	}
	return it
}
