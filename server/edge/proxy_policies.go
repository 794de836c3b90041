package edge

import (
	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/util/poll"
)

// awaitProxyPolicies keeps the edge unready until it has found each policy of the reverse proxy, so that a rolling
// restart stops at a misspelled name. A later deletion doesn't count, because it would take out all edges at once.
func (e *edge) awaitProxyPolicies(known *policies) {
	ctx := e.tasks.Context()
	for _, name := range e.Proxy.PolicyNames() {
		_ = poll.Until(ctx, retryAfter/10, func() bool {
			_, err := known.PolicyHTTP(ctx, name, 0)
			if err == nil || ctx.Err() != nil {
				return true
			}
			if api.AsProblem(err).Code == api.UnknownPolicy {
				e.isOutage.Store(false) // so that the probe for --fail-open fails, too
			}
			if why := err.Error(); *e.missingPolicy.Swap(&why) != why {
				e.Logger.Error("not ready: cannot look up a policy of the reverse proxy", "policy", name, "error", err)
			}
			return false
		})
	}
	e.missingPolicy.Store(nil)
}
