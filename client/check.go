package client

import (
	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/batcher"
	"github.com/rlstore/rlstore/internal/wire"
)

// maxPolicyName is the longest valid policy name: 64 bytes each for namespace and name, a slash, and the
// suffix that [api.Anonymous] adds.
const maxPolicyName = 139

// checkItem returns an error if the store would reject an item as invalid. Without this check, one
// caller's mistake could make the store refuse a batch shared by many callers.
func checkItem(item *batcher.Item) error {
	switch err := item.Check(); {
	case item.MaxWaitMS != 0 && item.Kind != wire.Take:
		return invalidRequest("MaxWait is only for takes")
	case item.Hold != nil && !item.Kind.MakesHold() && !item.Kind.ActsOnHold():
		return invalidRequest("TTL and CancelOnExpiry are only for reservations and permits")
	case item.Receipt != "" && item.Kind != wire.Refund:
		return invalidRequest("Receipt is only for refunds")
	case item.KeepUsage && item.Kind != wire.Reset:
		return invalidRequest("KeepUsage is only for Reset")
	case err != nil:
		return toClientError(err)
	case item.Inline != "" && item.Policy == api.Anonymous(""):
		return invalidRequest("Anonymous needs a policy; it doesn't work with inline limits")
	case item.Inline != "" && item.Policy != "":
		return invalidRequest("with inline limits, the policy name must be empty")
	case item.Inline == "" && item.Policy == "" && !item.Kind.ActsOnHold():
		return invalidRequest("the policy name is empty")
	case len(item.Policy) > maxPolicyName:
		return errorFromProblem(api.NewProblem(api.UnknownPolicy, "there is no policy %.140q", item.Policy))
	case item.Also != nil:
		return checkAlso(item)
	}
	return nil
}
