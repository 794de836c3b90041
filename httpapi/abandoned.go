package httpapi

import (
	"slices"
	"strings"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/limiter/fairshare"
)

// isAbandoned reports whether a batch must not be decided, because its caller has hung up and may have sent it again.
// Node.js and Python do that while a node stalls, and a lease or a soft bucket wouldn't recognize the disposable ids.
func isAbandoned(r *request, takes []takeBody) bool {
	mustCount := func(take takeBody) bool { // a take that overdraws reports a cost, so its caller needn't wait
		return take.Overdraw || !strings.HasPrefix(valueOr(take.RequestID, ""), api.DisposableID)
	}
	return !slices.ContainsFunc(takes, mustCount) && fairshare.HasHungUp(r.Request.Context())
}
