package httpapi

import (
	"cmp"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/rlstore/rlstore/api"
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

// queryParser reads query parameters. Check err after reading all of them.
type queryParser struct {
	values url.Values
	err    error // the first error
}

func parseQuery(r *http.Request) *queryParser { return &queryParser{values: r.URL.Query()} }

func (q *queryParser) failf(format string, args ...any) {
	if q.err == nil {
		q.err = api.NewProblem(api.InvalidRequest, format, args...)
	}
}

// text returns a parameter, or "" if it is not set.
func (q *queryParser) text(name string) string {
	if n := len(q.values[name]); n > 1 {
		q.failf("query parameter %s is set %d times; set it once", name, n)
	}
	return q.values.Get(name)
}

// count returns a parameter between 1 and limit, or fallback if it is not set.
func (q *queryParser) count(name string, fallback, limit int) int {
	text := q.text(name)
	if text == "" {
		return fallback
	}
	n, err := strconv.Atoi(text)
	if err != nil || n < 1 || n > limit {
		q.failf("query parameter %s must be 1 to %d, not %.40q", name, limit, text)
	}
	return n
}

// flag returns a Boolean parameter. Without a value, as in ?past, it is true.
func (q *queryParser) flag(name string, fallback bool) bool {
	if !q.values.Has(name) {
		return fallback
	}
	text := cmp.Or(q.text(name), "true")
	if text != "true" && text != "false" {
		q.failf("query parameter %s must be true or false, not %.40q", name, text)
	}
	return text == "true"
}

// policy returns the policy parameter, and fails if r's caller must not use that policy.
func (q *queryParser) policy(r *http.Request) string {
	name := q.text("policy")
	if name != "" && q.err == nil {
		q.err = checkPolicy(r, name)
	}
	return name
}

// time returns a parameter that is either a time or a duration before now. It is zero if not set.
func (q *queryParser) time(name string, now time.Time) time.Time {
	text := q.text(name)
	if ago, err := time.ParseDuration(text); err == nil && ago >= 0 {
		return now.Add(-ago)
	}
	t, err := time.Parse(time.RFC3339, text)
	if err != nil && text != "" {
		q.failf("invalid %s %.40q; use a duration such as 24h, or a time such as 2026-12-24T14:00:00Z", name, text)
	}
	return t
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
