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

// query holds the query parameters of a request. Its methods keep the first error, so check err after reading all
// parameters.
type query struct {
	url.Values
	err error
}

// parse rejects repeated and unknown parameters. Otherwise, nobody would notice a typo.
func (q *query) parse(raw string, known []string) error {
	var err error
	if q.Values, err = url.ParseQuery(raw); err != nil {
		q.failf("invalid query: %v", err)
	}
	for _, name := range slices.Sorted(maps.Keys(q.Values)) {
		switch n := len(q.Values[name]); {
		case len(known) == 0:
			q.failf("unknown query parameter %.40q; this route has none", name)
		case !slices.Contains(known, name):
			q.failf("unknown query parameter %.40q; use %s", name, describe.Or(known))
		case n > 1:
			q.failf("query parameter %s is set %d times; set it once", name, n)
		}
	}
	return q.err
}

func (q *query) failf(format string, args ...any) {
	if q.err == nil {
		q.err = api.NewProblem(api.InvalidRequest, format, args...)
	}
}

// count returns a parameter between 1 and limit, or fallback if it is not set.
func (q *query) count(name string, fallback, limit int) int {
	text := q.Get(name)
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
func (q *query) flag(name string, fallback bool) bool {
	if !q.Has(name) {
		return fallback
	}
	text := cmp.Or(q.Get(name), "true")
	if text != "true" && text != "false" {
		q.failf("query parameter %s must be true or false, not %.40q", name, text)
	}
	return text == "true"
}

// policy returns the policy parameter, and fails if r's caller isn't allowed to use that policy.
func (q *query) policy(r *request) string {
	name := q.Get("policy")
	if name != "" && q.err == nil {
		q.err = r.AdmitPolicy(name)
	}
	return name
}

// time returns a parameter that is either a time or a duration before now. It is zero if not set.
func (q *query) time(name string, now time.Time) time.Time {
	text := q.Get(name)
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
func (q *query) choice(name string, values ...string) string {
	text := q.Get(name)
	if q.Has(name) && !slices.Contains(values, text) {
		q.failf("%s must be %s, not %.40q", name, describe.Or(values), text)
	}
	return text
}
