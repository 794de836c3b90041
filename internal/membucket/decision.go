package membucket

import (
	"slices"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/wire"
)

// Verdict says what happened to a take.
type Verdict uint8

// The verdicts.
const (
	Undecided Verdict = iota // only the store can decide, for example because a lease would not pay off
	Allowed                  // the tokens were spent
	Denied                   // there were too few tokens
	Wait                     // a lease was requested; call [Table.Await]
)

// Decision is the result of a take.
type Decision struct {
	Verdict Verdict

	// For Allowed and Denied.
	Source     wire.Source   // with wire.FromOpen, the fields below are empty
	Binding    int           // index in State.Set.Limits of the tightest limit
	Remaining  int64         // whole tokens left in the bucket, as far as this process knows
	RetryAfter time.Duration // 0 if allowed
	ResetAfter time.Duration
	State      *StoreState

	request *Request // for Wait
}

// Final reports whether the take was allowed or denied.
func (d *Decision) Final() bool { return d.Verdict == Allowed || d.Verdict == Denied }

// StoreState is what the store last said about a bucket. It never changes.
type StoreState struct {
	Set     *wire.SetInfo      // the policy
	Values  []wire.LimitValues // one per limit
	Binding int                // index of the tightest limit
	Commit  api.Commit         // of the store's response; zero if there has been none
	Derived any                // the result of [Config.Derive]

	minBurst int64
}

// newState copies a response from the store. If res is nil, the bucket is full.
func (t *Table) newState(set *wire.SetInfo, res *wire.Result) *StoreState {
	s := &StoreState{Set: set.Clone(), minBurst: api.MaxCost}
	for _, l := range set.Limits {
		s.minBurst = min(s.minBurst, l.Burst)
		s.Values = append(s.Values, wire.LimitValues{Remaining: l.Burst})
	}
	if res != nil {
		s.Values, s.Binding, s.Commit = slices.Clone(res.Limits), res.Binding, res.Commit
	}
	if t.cfg.Derive != nil {
		s.Derived = t.cfg.Derive(s)
	}
	return s
}
