package httpapi

import (
	"strings"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/pipeline/multibudget"
	"github.com/rlstore/rlstore/internal/wire"
	"github.com/rlstore/rlstore/limiter/fairshare"
)

// mustCount reports whether a request is decided even if its caller has hung up and may have sent it again. Node.js and
// Python do that while a node stalls, and a lease or a soft bucket wouldn't recognize the disposable id of a take.
func mustCount(op *multibudget.Request) bool {
	isDisposable := op.Kind == wire.Take && strings.HasPrefix(op.RequestID, api.DisposableID)
	return !isDisposable || op.Overdraw // a take that overdraws reports a cost, so its caller needn't wait
}

func (r *request) hasHungUp() bool { return fairshare.HasHungUp(r.Request.Context()) }
