package httpapi

import (
	"cmp"
	"maps"
	"net/url"
	"slices"
	"strconv"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/describe"
)

// checkQuery rejects unknown query parameters. Otherwise, nobody would notice a typo.
func checkQuery(r *request) error {
	if r.URL.RawQuery == "" || r.route == noRoute {
		return nil
	}
	given, err := url.ParseQuery(r.URL.RawQuery)
	if err != nil {
		return api.NewProblem(api.InvalidRequest, "invalid query: %v", err)
	}
	known := r.route.Query
	for _, name := range slices.Sorted(maps.Keys(given)) {
		switch {
		case slices.Contains(known, name):
		case len(known) == 0:
			return api.NewProblem(api.InvalidRequest, "unknown query parameter %.40q; this route has none", name)
		default:
			return api.NewProblem(api.InvalidRequest, "unknown query parameter %.40q; use %s", name, describe.Or(known))
		}
	}
	return nil
}

// queryParser reads query parameters. Check err after reading all of them.
type queryParser struct {
	values url.Values
	err    error // the first error
}

func parseQuery(r *request) *queryParser { return &queryParser{values: r.URL.Query()} }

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

// policy returns the policy parameter, and fails if r's caller isn't allowed to use that policy.
func (q *queryParser) policy(r *request) string {
	name := q.text("policy")
	if name != "" && q.err == nil {
		q.err = r.CheckPolicy(name)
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

// choice returns a parameter that must be one of the given values, or "" if it is not set.
func (q *queryParser) choice(name string, values ...string) string {
	text := q.text(name)
	if q.values.Has(name) && !slices.Contains(values, text) {
		q.failf("%s must be %s, not %.40q", name, describe.Or(values), text)
	}
	return text
}
