package batcher

import (
	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/wire"
)

// NewestFormat is the oldest format that has all operations, so [Downgrade] changes nothing.
const NewestFormat = 4

// Downgrade removes from op what a cluster with the active format doesn't know, and can do without. If op needs more
// than that format has, Downgrade returns a problem.
func Downgrade(op *wire.Op, active uint8) *api.Problem {
	if active < 3 {
		op.WantsUsed = false
	}
	if active < 4 {
		op.WantsReceipt, op.Rejects, op.SpentAt, op.SpentOverNS = false, false, 0, 0
	}
	needed := op.Format()
	if needed <= max(1, active) {
		return nil
	}
	what := "importing usage"
	switch {
	case op.Kind == wire.Unblock:
		what = "unblocking a key"
	case op.Kind.ChangesCredits():
		what = "changing credits"
	case op.KeepUsage:
		what = "a reset that keeps usage"
	case op.Budget.Count != 0:
		what = "a request with also"
	case op.Priority:
		what = "a request with priority"
	case op.Receipt != "":
		what = "a refund with a receipt"
	}
	return api.NewProblem(api.Conflict, "%s needs format %d, but the cluster uses format %d; "+
		"upgrade all nodes, then run 'rlstore cluster finalize-upgrade'", what, needed, active)
}
