package catalogfsm

import (
	"slices"

	"github.com/rlstore/rlstore/internal/wire/formats"
)

// Cancel drops work that has not reached its point of no return: [CommitSplit] or [FinishRestore]. It needs format 5.
type Cancel struct {
	Splits  bool   `json:"splits,omitempty"`  // all that are not committed
	Restore uint64 `json:"restore,omitempty"` // its id
}

func (cmd *Cancel) apply(v *View, _ uint64) *Result {
	res := &Result{Unchanged: true}
	if n := v.CancelableSplits(); cmd.Splits && n > 0 {
		v.Splits, res.Unchanged = slices.Clip(v.Splits[:len(v.Splits)-n]), false
	}
	if cmd.Restore != 0 && cmd.Restore == v.pendingRestore.id {
		v.pendingRestore, res.Unchanged = pendingRestore{}, false
	}
	return res
}

// CancelableSplits returns how many of [View.Splits] a [Cancel] would drop.
func (v *View) CancelableSplits() int {
	switch {
	case !formats.Cancels.In(v.Format):
		return 0
	case v.splitCommitted:
		return len(v.Splits) - 1
	}
	return len(v.Splits)
}
