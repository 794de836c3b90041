package membucket

import (
	"slices"
	"sync/atomic"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/wire"
)

// Answer is what the store has said about a bucket.
type Answer struct {
	// These never change.
	Set      *wire.LimitSet     // the policy
	Values   []wire.LimitValues // one per limit
	Binding  int                // index of the tightest limit
	Commit   api.Commit         // zero if the store has not answered yet
	minBurst int64

	// LimitStates is where the Go client caches its []LimitState, so that takes from memory don't allocate.
	LimitStates atomic.Value
}

// newAnswer copies a result. If res is nil, it describes a full bucket.
func newAnswer(set *wire.LimitSet, res *wire.Result) *Answer {
	a := &Answer{Set: set.Clone(), minBurst: api.MaxCost}
	for _, l := range set.Limits {
		a.minBurst = min(a.minBurst, l.Burst)
		a.Values = append(a.Values, wire.LimitValues{Remaining: l.Burst})
	}
	if res != nil {
		a.Values, a.Binding, a.Commit = slices.Clone(res.Limits), res.BindingIndex, res.Commit
	}
	return a
}
