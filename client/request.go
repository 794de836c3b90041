package client

import (
	"cmp"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/wire"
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

	kind wire.Kind // a take, unless it comes from Decide
}

// item returns the operation for a request.
func (r *Request) item() draftItem {
	it := newItem(r.Policy, wire.Op{
		Kind: r.kind, Key: r.Key, Cost: cmp.Or(r.Cost, 1), Costs: wire.NewCosts(r.Costs),
		RequestID: r.RequestID, MaxWaitMS: wholeMillis(r.MaxWait), Overdraw: r.Overdraw,
	})
	if r.Anonymous {
		it.Policy = api.Anonymous(r.Policy)
	}
	if r.Limits != nil {
		it.setInline(r.Limits)
	}
	return it
}
