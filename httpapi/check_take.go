package httpapi

import (
	"cmp"
	"context"
	"crypto/rand"
	"net/http"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/util/retry"
	"github.com/rlstore/rlstore/internal/wire"
)

// refundTimeout bounds each attempt to undo a check, which may have used up its own time. It outlasts an election.
const refundTimeout = 2 * time.Second

// checkTake is the take of one policy for /v1/check.
type checkTake struct {
	request *request
	op      wire.Op
	body    keyBody
}

// takeForCheck implements [Check.Charge] for /v1/check, which can't hold a permit.
func (h *Handler) takeForCheck(r *request, p CheckedPolicy, endUser *http.Request) (Charge, error) {
	key, anonymous, err := KeyOf(endUser, p.Rule)
	if err != nil {
		return Charge{}, err
	}
	t := &checkTake{
		request: r.detached(context.Background()),
		op:      wire.Op{Kind: wire.Take, Cost: 1, WantsReceipt: true},
		body:    keyBody{Policy: &p.Name, Key: &key, Anonymous: anonymous},
	}
	if p.IsBilled { // so that a repeat finds the receipt
		t.op.RequestID = api.DisposableID + rand.Text()
	}
	res, err := h.runOne(r, t.op, &t.body, false)
	if err != nil {
		if p.IsBilled && api.AsProblem(err).Outcome == api.Unknown {
			go t.undo(nil)
		}
		return Charge{}, err
	}
	charge := Charge{
		Allowed: res.Allowed(res.set), Limits: res.budgets.HeaderLimits(nil), Revision: res.set.Revision,
		Abort: func() { t.undo(res) },
	}
	if !charge.Allowed {
		charge.RetryAfter = res.retryAfter()
	}
	return charge, nil
}

// undo refunds the take if it has a receipt; other takes count attempts. If res is nil, it first repeats the take,
// which returns the original result. After an outage, it tries again in the background.
func (t *checkTake) undo(res *result) {
	refund := new(refundBody)
	refund.keyBody = t.body
	attempt := func(ctx context.Context) (err error) {
		ctx, cancel := context.WithTimeout(ctx, refundTimeout)
		defer cancel()
		r := t.request.detached(ctx)
		if res == nil {
			if res, err = r.handler.runOne(r, t.op, &t.body, false); err != nil {
				res = nil
				return err
			}
		}
		receipt := res.budgets.Receipt()
		if receipt == "" || res.set.SourceName() == api.SourceOpen {
			return nil
		}
		refund.Receipt = &receipt
		refund.RequestID = cmp.Or(refund.RequestID, new(rand.Text()))
		_, err = r.handler.runOne(r, wire.Op{Kind: wire.Refund}, refund, false)
		return err
	}
	isTemporary := func(err error) bool { return err != nil && api.AsProblem(err).Retryable }
	_ = retry.InBackground(context.Background(), attempt, isTemporary, func(err error) {
		t.request.logger().Warn("could not refund a request that a check refused, so it may still be billed",
			"policy", *t.body.Policy, "error", err)
	})
}
