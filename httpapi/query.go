package httpapi

import (
	"cmp"
	"maps"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/policy/describe"
	"github.com/rlstore/rlstore/internal/text/human"
	"github.com/rlstore/rlstore/internal/text/human/humantime"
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

// filter returns a parameter that narrows a listing, or "" if it is not set. An empty one is probably a missing
// customer ID, and must not list all customers.
func (q *query) filter(name string) string {
	if q.Has(name) && q.Get(name) == "" {
		q.failf("query parameter %s is empty; set it or remove it", name)
	}
	return q.Get(name)
}

// count returns a parameter between 1 and limit, or fallback if it is not set.
func (q *query) count(name string, fallback, limit int) int {
	text := q.Get(name)
	if text == "" {
		return fallback
	}
	n, err := human.PaddedInt(text)
	if advice := human.Advice(err, ""); advice != "" {
		q.failf("query parameter %s must be 1 to %d, not %.40q: %s", name, limit, text, advice)
	} else if err != nil || n < 1 || n > int64(limit) {
		q.failf("query parameter %s must be 1 to %d, not %.40q", name, limit, text)
	}
	return int(n)
}

// flag returns a Boolean parameter. Without a value, as in ?past, it is true.
func (q *query) flag(name string, fallback bool) bool {
	if !q.Has(name) {
		return fallback
	}
	text := cmp.Or(q.Get(name), "true")
	value, err := human.Bool(text)
	if err != nil {
		q.failf("query parameter %s must be true or false, not %.40q", name, text)
	}
	return value
}

// policy returns the policy parameter, and fails if r's caller isn't allowed to use that policy.
func (q *query) policy(r *request) string {
	name := q.filter("policy")
	if name != "" && q.err == nil {
		q.err = r.AdmitPolicy(name)
	}
	return name
}

// time returns a parameter that is either a time or a duration before now. It is zero if not set.
func (q *query) time(name string, now time.Time) time.Time {
	text := q.timeText(name)
	if text == "" {
		return time.Time{}
	}
	ago, errDuration := human.Duration(text)
	if errDuration == nil && ago >= 0 {
		return now.Add(-ago)
	}
	t, advice := parseInstant(text,
		human.Advice(errDuration, "use a duration such as 24h, a time such as 2026-12-24T14:00:00Z, or Unix seconds"))
	if advice != "" {
		q.failf("invalid %s %.40q; %s", name, text, advice)
	}
	return t
}

// timeText returns a parameter that may be a time. It restores the + of an offset, which is a space unless the caller has
// escaped it.
func (q *query) timeText(name string) string {
	return lostPlus.ReplaceAllString(q.filter(name), "$1+$2")
}

var lostPlus = regexp.MustCompile(`(\d:\d\d(?:\.\d+)? ?) (\d\d(?::?\d\d)?)$`)

// parseInstant reads a time that needs no time zone, because a node can't know its caller's. If that fails, it says how to
// write the time. fallback is the advice for a text that is no time at all.
func parseInstant(text, fallback string) (t time.Time, advice string) {
	t, err := humantime.Parse(text, time.UTC)
	if err != nil {
		return t, human.Advice(err, fallback)
	}
	if elsewhere, _ := humantime.Parse(text, time.FixedZone("", 3600)); !elsewhere.Equal(t) {
		return t, "it has no time zone; for UTC, write " + t.Format(time.RFC3339)
	}
	return t, ""
}

// choice returns a parameter that must be one of the given values, or "" if it is not set.
func (q *query) choice(name string, values ...string) string {
	text, ok := human.Choice(q.Get(name), values...)
	if q.Has(name) && !ok {
		q.failf("%s must be %s, not %.40q", name, describe.Or(values), text)
	}
	return text
}

// choices is like [query.choice] for a comma-separated list. It returns nil if the parameter is not set.
func (q *query) choices(name string, values ...string) (list []string) {
	for item := range strings.SplitSeq(q.Get(name), ",") {
		if text, ok := human.Choice(item, values...); ok {
			list = append(list, text)
		} else if q.Has(name) {
			q.failf("each item of %s must be %s, not %.40q", name, describe.Or(values), text)
		}
	}
	return list
}
