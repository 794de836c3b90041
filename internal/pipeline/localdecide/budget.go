// Package localdecide implements the decisions that a process makes about a request before and after sending it to the
// cluster. Nodes and the Go client both follow these steps, as do edges and the Envoy and Redis front ends, which are
// built on one or the other.
//
//	CheckTogether   may its budgets be combined in one request?                            budget.go
//	Unenforced      does it pass without being counted?                                    budget.go
//	Repeater        is there a cached denial for it?                                       repeat.go
//	BeforeCluster     can it be served from memory? If not, report what memory holds         memory.go
//	HasFallback  does it have an outage fallback? If so, it needn't wait long           outage.go
//	InOutage        the fallback's answer, if the cluster hasn't responded                 outage.go
//
// If the cluster responds, each result is passed to [membucket.Table.After].
//
// Each step receives a complete request: the operation for its own budget, and all its budgets. The callers differ only
// in where their information comes from. A node looks up a [Budget] in its catalog, whereas a client caches it from the
// cluster's responses.
package localdecide

import (
	"cmp"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/wire"
)

// Budget is a policy and a key, with what this process knows about them.
type Budget struct {
	Policy, Key string
	// Set has the key's limits and its on_unavailable setting. If the key has an Action, they are its policy's. Set is
	// nil if they are unknown.
	Set *wire.LimitSet
	// Action is the set of an override that allows or denies all takes of the key, or nil.
	Action *wire.LimitSet
}

// limits returns the set with which the cluster decides the budget, or nil if that is unknown.
func (b *Budget) limits() *wire.LimitSet { return cmp.Or(b.Action, b.Set) }

// isExempt reports whether an override allows all takes of the key.
func (b *Budget) isExempt() bool { return b.Action != nil && b.Action.Enforcement == wire.EnforceOff }

// isBanned reports whether an override denies all takes of the key. In shadow mode, it only reports them.
func (b *Budget) isBanned() bool { return b.Action != nil && b.Action.Enforcement == wire.EnforceFully }

// isOff reports whether the key's policy is not enforced. A client may know a policy only from another key's action,
// which says nothing about this key.
func (b *Budget) isOff() bool {
	return b.Action == nil && b.Set != nil && b.Set.Enforcement == wire.EnforceOff && !b.Set.IsFromAction()
}

func (b *Budget) isUnenforced() bool { return b.isOff() || b.isExempt() }

// withBudgets returns an operation that says how many budgets its request has. That of a client doesn't until it is sent.
func withBudgets(op *wire.Op, budgets []Budget) *wire.Op {
	if len(budgets) == 1 || op.HasAlso() {
		return op
	}
	first := *op
	first.Budget.Count = uint8(len(budgets))
	return &first
}

// Unenforced reports whether a request passes without being counted, because each budget is off or exempt.
//
// A node then doesn't ask the cluster. A client's knowledge may be out of date, so it relies on this only in an outage.
func Unenforced(kind wire.Kind, budgets []Budget) bool {
	for i := range budgets {
		if !budgets[i].isUnenforced() {
			return false
		}
	}
	return kind == wire.Take
}

// CheckTogether returns a problem unless the budgets can be in one request, however the shards are split.
func CheckTogether(budgets []Budget) *api.Problem {
	if len(budgets) == 1 {
		return nil
	}
	for i := range budgets {
		b := &budgets[i]
		if set := b.limits(); set != nil && set.PoolLimits != 0 {
			return api.NewProblem(api.InvalidRequest, "policy %q has a pool, so it has a slot of its own, whatever the "+
				"{tag} of its keys; it can't be combined with also, so send a separate request", b.name())
		}
		if i > 0 && !haveSameSlot(budgets[0].Key, b.Key) {
			return api.NewProblem(api.InvalidRequest, "the keys of a request must have the same slot, but %q and %q "+
				`don't; put the same {tag} into all of them, as in "{acme}ann" and "{acme}"`, budgets[0].Key, b.Key)
		}
		for j := range i {
			if budgets[j].Key == b.Key && budgets[j].name() == b.name() {
				return api.NewProblem(api.InvalidRequest,
					"the request has key %q of policy %q twice; name each budget once", b.Key, b.name())
			}
		}
	}
	return nil
}

// haveSameSlot compares the tags first, which is faster than hashing them.
func haveSameSlot(a, b string) bool { return api.Tag(a) == api.Tag(b) || api.Slot(a) == api.Slot(b) }

// name returns the cluster's name for the policy. An anonymous take uses the policy itself if that has no anonymous
// part.
func (b *Budget) name() string {
	if set := b.limits(); set != nil {
		return cmp.Or(set.Policy, b.Policy)
	}
	return b.Policy
}
