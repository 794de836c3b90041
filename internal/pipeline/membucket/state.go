package membucket

import (
	"slices"
	"sync/atomic"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/wire"
)

// BucketState is a bucket as the cluster last reported it. It never changes.
type BucketState struct {
	Set        *wire.LimitSet     // the policy
	Values     []wire.LimitValues // one per limit
	Binding    int                // index of the binding limit
	Commit     api.Commit         // zero if the cluster has not answered yet
	minBurst   int64
	windows    wire.Windows // Step is 0 unless the answer has shown that the key has meters
	overridden bool         // see [wire.Result.Overridden]

	cache atomic.Value // see Cached
}

// newBucketState copies a result. If res is nil, it describes a full bucket.
func newBucketState(set *wire.LimitSet, res *wire.Result) *BucketState {
	s := &BucketState{Set: set.Clone(), minBurst: api.MaxCost}
	for _, l := range set.Limits {
		s.minBurst = min(s.minBurst, l.Burst)
		s.Values = append(s.Values, wire.LimitValues{Remaining: l.Burst})
	}
	if res != nil {
		s.Values, s.Binding, s.Commit = slices.Clone(res.Limits), res.BindingIndex, res.Commit
		s.windows, s.overridden = res.Windows, res.Overridden
	}
	return s
}

func (s *BucketState) hasMeters() bool { return s.windows.Step != 0 }

// available returns the largest cost that the cluster would have allowed.
func (s *BucketState) available() int64 {
	tokens := s.minBurst
	for _, v := range s.Values {
		tokens = min(tokens, v.Remaining)
	}
	return tokens
}

// Cached returns build(s.Set, s.Values), and keeps the result so that later takes from memory don't allocate. All
// calls for a state must pass the same function.
func Cached[T any](s *BucketState, build func(*wire.LimitSet, []wire.LimitValues) T) T {
	result, ok := s.cache.Load().(T)
	if !ok {
		result = build(s.Set, s.Values)
		s.cache.Store(result)
	}
	return result
}
