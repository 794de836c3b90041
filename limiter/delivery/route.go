package delivery

import (
	"cmp"

	"github.com/rlstore/rlstore/api"
)

var (
	// ErrRerouted says that the slot map has changed. [Part.Unknown] says whether the part may have been applied.
	ErrRerouted = api.NewProblem(api.NoLeader, "a shard was split while the request was in flight; try again")
	// ErrPoolChanged says that an edit has moved a key of the part, which has not been applied.
	ErrPoolChanged = api.NewProblem(api.NoLeader,
		"a policy gained or lost its pool while the request was in flight; try again")
)

// checkRoute returns a problem if a part's keys may have left its shard.
func (s *Sender) checkRoute(part *Part, opts Options, isRetry bool) *api.Problem {
	isRerouted := part.SlotMapVersion != s.Routes.SlotMapVersion()
	switch isOutdated := isRerouted || isRetry && s.poolHasChanged(part); {
	case !isOutdated:
		return nil
	case opts.Origin == FromPeer: // the first node divides it again
		return cmp.Or(part.Unknown, s.NotLeader(part.Shard))
	case isRerouted:
		return ErrRerouted
	}
	return cmp.Or(part.Unknown, ErrPoolChanged)
}

// poolHasChanged reports whether an edit has moved a key of a part to another shard.
func (s *Sender) poolHasChanged(part *Part) bool {
	for _, op := range part.Batch.All() {
		if op.Kind.ActsOnHold() {
			continue
		}
		was := part.Sets[op.PolicyIndex]
		now, exists := s.Routes.LimitSet(was.Policy)
		hasPool := exists && now.PoolLimits > 0
		if hasPool != (was.PoolLimits > 0) && s.Routes.Route(was.Slot(op.Key)) != s.Routes.Route(was.OtherSlot(op.Key)) {
			return true
		}
	}
	return false
}
