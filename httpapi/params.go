package httpapi

import (
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/gorilla/mux"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/policy"
)

// checkQuery rejects unknown query parameters. Otherwise, nobody would notice a typo.
func checkQuery(route string, r *http.Request) error {
	if r.URL.RawQuery == "" || route == noRoute.Name {
		return nil
	}
	given, err := url.ParseQuery(r.URL.RawQuery)
	if err != nil {
		return api.NewProblem(api.InvalidRequest, "invalid query: %v", err)
	}
	known := api.Queries[route]
	for _, name := range slices.Sorted(maps.Keys(given)) {
		switch {
		case slices.Contains(known, name):
		case len(known) == 0:
			return api.NewProblem(api.InvalidRequest, "unknown query parameter %.40q; this route has none", name)
		default:
			return api.NewProblem(api.InvalidRequest, "unknown query parameter %.40q; use %s", name, strings.Join(known, ", "))
		}
	}
	return nil
}

// parameter returns a query parameter, or "" if it is not set.
func parameter(r *http.Request, name string) (string, error) {
	if r.URL.RawQuery == "" {
		return "", nil
	}
	query := r.URL.Query()
	if v := query[name]; len(v) > 1 {
		return "", api.NewProblem(api.InvalidRequest, "query parameter %s is set %d times; set it once", name, len(v))
	}
	return query.Get(name), nil
}

// countParameter returns a query parameter between 1 and limit, or fallback if it is not set.
func countParameter(r *http.Request, name string, fallback, limit int) (int, error) {
	text, err := parameter(r, name)
	if text == "" || err != nil {
		return fallback, err
	}
	n, err := strconv.Atoi(text)
	if err != nil || n < 1 || n > limit {
		return 0, api.NewProblem(api.InvalidRequest, "query parameter %s must be 1 to %d, not %.40q", name, limit, text)
	}
	return n, nil
}

// boolParameter returns a query parameter that is true or false. Without a value, as in ?past, it
// is true.
func boolParameter(r *http.Request, name string, fallback bool) (bool, error) {
	switch v, err := parameter(r, name); {
	case err != nil:
		return false, err
	case v == "" && !r.URL.Query().Has(name):
		return fallback, nil
	case v == "", v == "true", v == "false":
		return v != "false", nil
	default:
		return false, api.NewProblem(api.InvalidRequest, "query parameter %s must be true or false, not %.40q", name, v)
	}
}

// policyParameter returns the policy in the query, or "".
func policyParameter(r *http.Request) (string, error) {
	name, err := parameter(r, "policy")
	if err != nil || name == "" {
		return "", err
	}
	return name, checkPolicy(r, name)
}

// timeParameter returns a query parameter that is either a time or a duration before now.
func (s *service) timeParameter(r *http.Request, name string) (time.Time, error) {
	text, err := parameter(r, name)
	if err != nil || text == "" {
		return time.Time{}, err
	}
	if ago, err := time.ParseDuration(text); err == nil && ago >= 0 {
		return s.Now().Add(-ago), nil
	}
	t, err := time.Parse(time.RFC3339, text)
	if err != nil {
		return t, api.NewProblem(api.InvalidRequest, "invalid %s %.40q; use a duration such as 24h, or a time such as 2026-12-24T14:00:00Z", name, text)
	}
	return t, nil
}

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

// denyStatus returns the status that the caller wants for denials.
func denyStatus(r *http.Request) (int, error) {
	if r.URL.RawQuery == "" {
		return http.StatusOK, nil
	}
	v, ok := r.URL.Query()["deny_status"]
	switch {
	case !ok:
		return http.StatusOK, nil
	case len(v) == 1 && v[0] == "429":
		return http.StatusTooManyRequests, nil
	case len(v) == 1 && v[0] == "403":
		return http.StatusForbidden, nil
	}
	return 0, api.NewProblem(api.InvalidRequest, "deny_status must be 429 or 403")
}

// wantsStale reports whether the caller accepts an answer from this node's own replica.
func wantsStale(r *http.Request) (bool, error) {
	v, ok := r.URL.Query()["consistency"]
	switch {
	case !ok, len(v) == 1 && v[0] == "linearizable":
		return false, nil
	case len(v) == 1 && v[0] == "stale":
		return true, nil
	}
	return false, api.NewProblem(api.InvalidRequest, "consistency must be linearizable (the default) or stale")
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
