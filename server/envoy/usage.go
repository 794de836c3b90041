package envoy

import (
	"cmp"
	"context"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/pipeline/adapter"
	"github.com/rlstore/rlstore/internal/wire"
)

// A policy with keep records the hits of the requests that pass, and of no others. Only all descriptors together decide
// that. So a take records its hits unless its own denial would deny the request, and takeBackUsage undoes the takes of
// a request that is denied after all.

// takeFor returns the take that charges a check.
func (s *service) takeFor(c *check) adapter.Request {
	take := c.request(wire.Take)
	take.RepeatedDenials = c.unreported
	switch {
	case c.descriptor.CountDenied:
		take.Overdraw = true
	case s.chargeOnlyIfAllowed:
		take.Overdraw = s.mayPassIfDenied(c) && c.isMetered()
	case s.isDenialFree(c):
	default:
		take.Overdraw, take.Rejects = true, !s.mayPassIfDenied(c) && c.limit == nil
	}
	return take
}

// mayPassIfDenied reports whether a request can pass although the cluster denies c.
func (s *service) mayPassIfDenied(c *check) bool {
	return s.shadowMode || c.descriptor.ShadowMode || c.descriptor.quota
}

// isDenialFree reports whether a hit that c's rule denies must leave the rule's other limits alone, so that a burst
// can't use up a daily quota. That holds for our rule extensions, and envoyproxy/ratelimit defines the other rules.
// An addend is exempt, because Envoy may send it after the response.
func (s *service) isDenialFree(c *check) bool {
	d := c.descriptor
	isExtension := d.Policy != "" || len(d.Limits) > 1
	isSingleHit := d.hits == 1 && !d.hasOwnAddend
	return isExtension && isSingleHit && !d.CountDenied && !s.mayPassIfDenied(c)
}

// isMetered reports whether the cluster's last answer has shown that the key's usage is recorded.
func (c *check) isMetered() bool { return c.Receipt != "" }

// peekAtOversized repeats, without a cost, the peeks whose hits exceed a burst, because an error has no receipt.
func (s *service) peekAtOversized(ctx context.Context, checks []*check) (err error) {
	var oversized []*check
	var peeks []adapter.Request
	for _, c := range checks {
		if hasCode(c.Err, api.CostExceedsBurst) && c.limit == nil && s.mayPassIfDenied(c) {
			peek := c.request(wire.Peek)
			peek.Cost = 0
			oversized, peeks = append(oversized, c), append(peeks, peek)
		}
	}
	if len(peeks) > 0 {
		for i, a := range s.store.Decide(ctx, proxy{ctx}, peeks) {
			oversized[i].Receipt, err = a.Receipt, cmp.Or(err, a.Err)
		}
	}
	return err
}

// takeBackTimeout allows for an election. Unlike other refunds, one with a receipt is right however late it arrives.
const takeBackTimeout = 5 * time.Second

// takeBackUsage undoes the takes that have recorded usage, even if Envoy has stopped waiting.
func (s *service) takeBackUsage(ctx context.Context, checks []*check) {
	var refunds []adapter.Request
	for _, c := range checks {
		if c.Recorded() && !c.descriptor.CountDenied {
			refund := c.request(wire.Refund)
			refund.Receipt = c.Receipt
			refunds = append(refunds, refund)
		}
	}
	if len(refunds) == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), takeBackTimeout)
	defer cancel()
	for i, a := range s.store.Decide(ctx, proxy{ctx}, refunds) {
		if a.Err != nil {
			s.logThrottle.Do(func() {
				s.Log.Error("could not refund a denied request, so its hits may count as usage",
					"policy", refunds[i].Policy, "error", a.Err)
			})
		}
	}
}
