package httpapi

import (
	"net/http"
	"time"

	"github.com/gorilla/mux"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/policy"
)

// forwardingDisabled reports whether the node must not forward the request to the leader.
func forwardingDisabled(r *http.Request) (bool, error) {
	switch h := r.Header.Get(api.HeaderForward); h {
	case "":
		return false, nil
	case "never":
		return true, nil
	default:
		return false, api.NewProblem(api.InvalidRequest, "%s is %.80q; the only valid value is never", api.HeaderForward, h)
	}
}

// timeoutOf returns the timeout for a request: a bit less than the caller waits, so that the answer
// arrives in time, and at most the node's own timeout.
func timeoutOf(r *http.Request, limit time.Duration) (time.Duration, error) {
	h := r.Header[api.HeaderTimeout]
	if h == nil {
		return limit, nil
	}
	d, err := time.ParseDuration(h[0])
	if err != nil || d <= 0 || len(h) > 1 {
		return 0, api.NewProblem(api.InvalidRequest, `invalid %s %.80q; use one duration above 0, such as "1500ms"`, api.HeaderTimeout, h)
	}
	return min(d-min(d/10, 100*time.Millisecond), limit), nil
}

// policyName returns the policy name in the URL, or "" if the route has none. It fails if the caller
// must not use the policy.
func policyName(r *http.Request) (string, error) {
	name, ok := mux.Vars(r)["name"]
	if !ok {
		return "", nil
	}
	if err := policy.CheckName(name); err != nil {
		return "", err
	}
	return name, checkPolicy(r, name)
}

// checkPolicy returns an error if the caller must not use a policy.
func checkPolicy(r *http.Request, name string) error {
	if denied := callerOf(r.Context()).checkPolicy(name); denied != nil {
		return denied
	}
	return nil
}
