package envoy

import (
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/pipeline/adapter"
	"github.com/rlstore/rlstore/internal/wire"
	"github.com/rlstore/rlstore/server/envoy/rules"
)

// descriptor tracks one descriptor of a request while the request is decided.
type descriptor struct {
	rules.Match
	hits         int64
	hasOwnAddend bool // the hits are its own, not those of the request
	refund       bool // the hits are given back instead of charged
	quota        bool // it denies the request only if all other quotas do
	unlimited    bool
	failure      error  // why the cluster could not decide one of its limits
	isRepeated   bool   // its denial is from memory, so it charges nothing
	binding      *check // nil if no limit applies
}

// isOver reports whether the descriptor's code is OVER_LIMIT.
func (d *descriptor) isOver() bool { return d.binding != nil && !d.binding.Allowed && !d.ShadowMode }

// check is one limit that applies to a descriptor, with the cluster's answer.
type check struct {
	descriptor     *descriptor
	limit          *rules.Limit // nil for a policy
	policy, key    string       // the bucket in the cluster
	unreported     uint32       // see [wire.Op.RepeatedDenials]
	adapter.Result              // Remaining is negative if a counter is over its limit
}

// request returns a peek, take or refund of the descriptor's hits.
func (c *check) request(kind wire.Kind) adapter.Request {
	return adapter.Request{Policy: c.policy, Op: wire.Op{
		Kind: kind, Key: c.key, Cost: c.descriptor.hits, WantsReceipt: c.limit == nil && kind != wire.Refund,
	}}
}

// isRuleError reports whether err is about one rule's policy, and lasts until someone corrects it.
func isRuleError(err error) bool {
	return hasCode(err, api.UnknownPolicy) || hasCode(err, api.PermitRequired)
}

func hasCode(err error, code api.Code) bool { return err != nil && api.AsProblem(err).Code == code }

// record translates the cluster's answer into Envoy's terms, and updates the descriptor's binding check. It doesn't
// return a rule error, because the other rules must still be charged.
func (c *check) record(kind wire.Kind, a adapter.Result) error {
	c.Result = a
	if a.Err != nil && !hasCode(a.Err, api.CostExceedsBurst) { // which counts as a denial
		c.descriptor.failure = a.Err
		if isRuleError(a.Err) {
			return nil
		}
		return a.Err
	}
	c.Charged = a.Charged && kind == wire.Take
	if c.isCounter() {
		// The cluster counts down from a huge limit, so only the difference matters. For example, with a rule of 10
		// and 8 used, 2 remain. A peek for 3 hits makes that -1, just as a take would, so the peek is denied.
		used := a.Limit - a.Remaining
		c.Limit = int64(c.limit.Requests)
		c.Remaining = c.Limit - used
		if kind == wire.Peek && c.Remaining < c.descriptor.hits { // a take would go over the limit
			c.Remaining -= c.descriptor.hits
		}
		c.Allowed = c.Remaining >= 0
		if c.ResetAfter == 0 {
			// The cluster reports no reset time for an unused counter, so work out when the window ends. The local
			// clock is good enough: the result is only shown to the caller, and no decision depends on it.
			c.ResetAfter = wire.SpanOf(c.limit.UntilReset(time.Now()))
		}
	} else if !c.Allowed && !c.descriptor.refund {
		c.ResetAfter = a.RetryAfter
	}
	if c.descriptor.refund { // never denied, even if the key is still over its limit
		c.Allowed, c.Remaining = true, max(0, c.Remaining)
	}
	if c.descriptor.binding == nil || c.tighterThan(c.descriptor.binding) {
		c.descriptor.binding = c
	}
	return nil
}

// tighterThan reports whether c restricts the caller more than other. It compares the verdicts first, then
// the tokens left, then the time until the reset.
func (c *check) tighterThan(other *check) bool {
	switch {
	case c.Allowed != other.Allowed:
		return other.Allowed
	case c.Allowed && c.Remaining != other.Remaining:
		return c.Remaining < other.Remaining
	}
	return c.ResetAfter > other.ResetAfter
}

func (c *check) isCounter() bool { return c.limit != nil && c.limit.IsCounter() }
