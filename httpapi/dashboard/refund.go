package dashboard

import (
	"net/http"
	"net/url"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/policy/describe"
)

// refundKey applies the refund in a form. It returns what the next page should report, and the changes to the bill.
// The changes are nil if they are unknown, and empty if there were none.
func refundKey(req *pageRequest, target api.KeyRequest) (done string, changes []describe.BillChange, err error) {
	if err := checkRefundRetry(req); err != nil {
		return "", nil, err
	}
	refund := api.RefundRequest{
		Policy: target.Policy, Key: target.Key, Anonymous: target.Anonymous,
		Cost: new(req.formInt("cost")), RequestID: req.FormValue("request_id"),
	}
	x, before := req.explainTarget(target), req.usageOf(target)
	var res api.RefundResponse
	if err := req.sendJSON(http.MethodPost, "/v1/refund", refund, &res); err != nil {
		return "", nil, err
	}
	if res.Duplicate {
		return "refunded-before", nil, nil
	}
	changes, known := describe.BillChanges(before, req.usageOf(target))
	isAllKnown := known && changes == nil && len(res.Limits) < 2 // so res.Refunded is the whole effect
	switch {
	case x != nil && ignoresRefunds(x) && res.Refunded == 0 && changes == nil:
		done = "refund-ignored"
	case changes != nil, res.Refunded == *refund.Cost:
		done = "refund"
	case !isAllKnown:
		done = "refund-unmeasured"
	case res.Refunded == 0:
		done = "refunded-nothing"
	default:
		done = "refunded-less"
	}
	if known && changes == nil {
		changes = []describe.BillChange{}
	}
	return done, changes, nil
}

// ignoresRefunds reports whether a refund without a receipt has no effect on a key.
func ignoresRefunds(x *api.Explanation) bool {
	return x.Enforcement == api.EnforcementOff || x.Source == api.SourceOverride && x.Passes
}

// usageOf returns the rows that a refund can lower, or nil. It gives up soon, so that the refund isn't delayed.
func (req *pageRequest) usageOf(target api.KeyRequest) (list *api.UsageList) {
	req, cancel := req.within(2 * time.Second)
	defer cancel()
	q := describe.RefundQuery(target.Policy, target.Key, target.Anonymous)
	query := url.Values{"policy": {q.Policy}, "key": {q.Key}, "window": {q.Window}}
	if req.get("/v1/usage?"+query.Encode(), &list) != nil {
		return nil
	}
	return list
}
