package client

import (
	"cmp"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/pipeline/batcher"
	"github.com/rlstore/rlstore/internal/pipeline/multibudget"
	"github.com/rlstore/rlstore/internal/wire"
)

// maxPolicyName is the longest valid policy name: 64 bytes each for namespace and name, a slash, and the
// suffix that [api.Anonymous] adds.
const maxPolicyName = 139

// checkItem returns an error if the cluster would reject an item as invalid. Without this check, one
// caller's mistake could make the cluster reject a batch shared by many callers.
func checkItem(item *batcher.Item) error {
	switch err := item.Check(); {
	case item.MaxWaitMS != 0 && item.Kind != wire.Take:
		return invalidRequest("MaxWait is only for takes, reservations and permits")
	case item.Hold != nil && !item.Kind.MakesHold() && !item.Kind.ActsOnHold():
		return invalidRequest("TTL and CancelOnExpiry are only for reservations and permits")
	case item.Receipt != "" && item.Kind != wire.Refund:
		return invalidRequest("Receipt is only for refunds")
	case item.KeepUsage && item.Kind != wire.Reset:
		return invalidRequest("KeepUsage is only for Reset")
	case item.EraseUsage && (item.Kind != wire.Reset || item.KeepUsage):
		return invalidRequest("EraseUsage is only for Reset, and can't be combined with KeepUsage")
	case err != nil:
		return toClientError(err)
	case item.Inline != "" && item.Policy == api.Anonymous(""):
		return invalidRequest("Anonymous needs a policy; it doesn't work with inline limits")
	case item.Inline != "" && item.Policy != "":
		return invalidRequest("with inline limits, the policy name must be empty")
	case item.Inline == "" && !item.Kind.ActsOnHold():
		if err := checkPolicyName(item.Policy); err != nil {
			return toClientError(err)
		}
	}
	if len(item.Also) == 0 && len(item.Receipts) <= 1 {
		return nil
	}
	return toClientError(checkAlso(item))
}

func checkPolicyName(name string) error {
	switch {
	case name == "":
		return api.NewProblem(api.InvalidRequest, "the policy name is empty")
	case len(name) > maxPolicyName:
		return api.NewProblem(api.UnknownPolicy, "there is no policy %.140q", name)
	}
	return nil
}

// checkAlso is the part of checkItem for further budgets. It returns a problem.
func checkAlso(item *batcher.Item) error {
	if !item.Kind.AllowsBudgets() {
		return api.NewProblem(api.InvalidRequest, "Also is only for takes, peeks, refunds, reservations and permits")
	}
	if err := item.CheckAlso(); err != nil {
		return err
	}
	for i, b := range item.Also {
		op := item.OpAt(1 + i)
		if err := cmp.Or(op.Check(), checkPolicyName(b.Policy)); err != nil {
			return multibudget.Blame(1+i, err)
		}
	}
	return nil
}
