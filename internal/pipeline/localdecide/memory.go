package localdecide

import (
	"github.com/rlstore/rlstore/internal/pipeline/membucket"
	"github.com/rlstore/rlstore/internal/wire"
)

// Memory is the step before the cluster for the requests of one batch.
//
// It blocks nowhere. Pass all requests to [Memory.BeforeCluster] first, and then await each of Waits, so that their leases
// and reports travel together.
type Memory struct {
	Table *membucket.Table
	// StoreDecides is for a batch that memory must not decide a part of. An atomic batch is one. So is a batch with
	// several kinds of operations, because a take could overtake a peek or a refund.
	StoreDecides bool

	Waits []Wait
}

// Wait is a request that waits for a lease, or for the cluster to learn what memory holds. A request can have one for
// each budget. If it has several budgets, its waits decide nothing.
type Wait struct {
	Request int // as passed to BeforeCluster
	membucket.Decision
}

// BeforeCluster lets memory decide a request, and reports whether it has. If so, it has set d. Otherwise, the cluster
// decides, once it knows what this process holds of each budget: tokens in a lease, or takes from a soft bucket.
//
// The budgets need a Set only if that is certain to be up to date.
func (m *Memory) BeforeCluster(request int, op *wire.Op, budgets []Budget, d *membucket.Decision) (decided bool) {
	op = withBudgets(op, budgets)
	for i := range budgets {
		if b := &budgets[i]; len(budgets) == 1 && !m.StoreDecides {
			*d = m.Table.Before(b.Policy, op, b.limits())
		} else {
			*d = m.Table.LeaveToCluster(b.Policy, b.Key, op, b.limits())
		}
		if d.Verdict == membucket.Pending {
			m.Waits = append(m.Waits, Wait{request, *d})
		}
	}
	return d.Decided()
}
