package rlsapi

import (
	"context"
	"time"

	"github.com/rlstore/rlstore/internal/adapter"
	"github.com/rlstore/rlstore/internal/wire"
)

// A policy with keep records the hits of the requests that pass, and of no others. Only all descriptors together decide
// that. So a take records its hits unless its own denial would deny the request, and takeBackUsage undoes the takes of
// a request that is denied after all.

// takeFor returns the take that charges a check.
func (s *service) takeFor(c *check) adapter.Request {
	d, take := c.descriptor, c.request(wire.Take)
	mayPassIfDenied := s.shadowMode || d.ShadowMode || d.quota
	switch {
	case d.CountDenied:
		take.Overdraw = true
	case s.chargeOnlyIfAllowed:
		take.Overdraw = mayPassIfDenied && c.isMetered()
	default:
		take.Overdraw, take.Rejects = true, !mayPassIfDenied && c.limit == nil
	}
	return take
}

// isMetered reports whether the store's last answer has shown that the key's usage is recorded.
func (c *check) isMetered() bool { return c.Receipt != "" }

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
