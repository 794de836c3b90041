package batcher

import (
	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/formats"
	"github.com/rlstore/rlstore/internal/wire"
)

// NewestFormat is the oldest format that has all operations, so [Downgrade] changes nothing.
const NewestFormat = uint8(formats.SyncCosts)

// Downgrade is [Downgrade] for all operations of an item.
func (item *Item) Downgrade(active uint8) *api.Problem {
	first := item.OpAt(0) // it needs the same format as the others
	if p := Downgrade(&first, active); p != nil {
		return p
	}
	return Downgrade(&item.Op, active)
}

// Downgrade removes from op what a cluster with the active format doesn't know, and can do without. If op needs more
// than that format has, Downgrade returns a problem.
func Downgrade(op *wire.Op, active uint8) *api.Problem {
	if op.Kind == wire.Sync && !formats.SyncCosts.In(active) {
		op.Costs = ""
	}
	if !formats.RememberedDenials.In(active) {
		op.RepeatedDenials = 0
	}
	if !formats.Usage.In(active) {
		op.WantsUsed = false
	}
	if !formats.ExtendedOps.In(active) {
		op.WantsReceipt, op.Rejects, op.SpentAt, op.SpentOverNS = false, false, 0, 0
	}
	needed := op.Format()
	if needed <= max(formats.First, active) {
		return nil
	}
	what := "importing usage"
	switch {
	case !op.Kind.Traits().Since.In(max(formats.First, active)):
		what = op.Kind.Traits().Feature
	case op.KeepUsage:
		what = "a reset that keeps usage"
	case op.HasAlso():
		what = "a request with also"
	case op.Priority:
		what = "a request with priority"
	case op.Receipt != "":
		what = "a refund with a receipt"
	}
	return api.NewProblem(api.Conflict, "%s needs %s", what, formats.TooOld(needed, active))
}
