package dashboard

import (
	"net/http"
	"time"

	"github.com/rlstore/rlstore/api"
)

// The key's page can't show a failed form during an outage, because it has no buckets then. The error page shows the
// input instead, and sends it again unchanged, with the same ID.

// refundMemory is how long a refund is safe to repeat: a shard's five minutes, less the time of the attempts.
const refundMemory = 4 * time.Minute

// showAgain returns the page with the submitted form and its mistake, or err if the cluster has failed.
func (req *pageRequest) showAgain(err error, page func(*pageRequest) (any, error)) (any, error) {
	if api.AsProblem(err).Status >= http.StatusInternalServerError {
		return nil, err
	}
	req.reject(err)
	return page(req)
}

// CanRetry reports whether the cluster has failed to process a form.
func (req *pageRequest) CanRetry() bool {
	isUnavailable := req.Problem != nil && req.Problem.Status >= http.StatusInternalServerError
	return isUnavailable && req.PostFormValue("action") != ""
}

// UnknownSince returns the Unix time of the form's first attempt with an unknown outcome, or 0. A later attempt that
// wasn't applied says nothing about that one.
func (req *pageRequest) UnknownSince() int64 {
	since := req.formInt("unknown_since")
	if since == 0 && req.Problem != nil && req.Problem.Outcome == api.Unknown {
		return time.Now().Unix()
	}
	return since
}

// checkRefundRetry refuses to repeat a refund whose ID the shard may have discarded.
func checkRefundRetry(req *pageRequest) error {
	since := req.UnknownSince()
	if since == 0 || req.PostForm.Has("force") || time.Since(time.Unix(since, 0)) < refundMemory {
		return nil
	}
	return question{api.NewProblem(api.NeedsForce, "the earlier attempt may have been applied, and is now too old "+
		"to be recognized; check the key's usage before you refund again")}
}
