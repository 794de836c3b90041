package httpapi

import (
	"cmp"
	"net/http"
	"slices"

	"github.com/rlstore/rlstore/api"
)

const defaultDenials = 100

func (s *Service) traffic(w http.ResponseWriter, r *http.Request) error {
	q := parseQuery(r)
	policy := q.policy(r)
	if q.err != nil {
		return q.err
	}
	return respondOK(w, s.Traffic(r.Context(), policy, callerOf(r.Context()).permissions.Namespaces))
}

func (s *Service) denials(w http.ResponseWriter, r *http.Request) error {
	q := parseQuery(r)
	filter := api.DenialQuery{
		Key: q.text("key"), Policy: q.policy(r), Since: q.time("since", s.Now()), Until: q.time("until", s.Now()),
		Limit: q.count("limit", defaultDenials, api.MaxDenials),
	}
	if q.err != nil {
		return q.err
	}
	return respondOK(w, s.Denials(r.Context(), filter, callerOf(r.Context()).permissions.Namespaces))
}

const defaultTop = 20 // keys, and as many callers

func (s *Service) top(w http.ResponseWriter, r *http.Request) error {
	q := parseQuery(r)
	by := cmp.Or(q.text("by"), api.TopDenied)
	if by != api.TopDenied && by != api.TopTaken {
		q.failf("by must be %s or %s, not %.40q", api.TopDenied, api.TopTaken, by)
	}
	n, node := q.count("n", defaultTop, api.MaxTop), q.text("node")
	if node != "" && node != "local" {
		q.failf("node must be local, not %.40q; remove it to include all nodes", node)
	}
	if q.err != nil {
		return q.err
	}
	// Other teams' keys may fill the list, so fetch the maximum before filtering.
	c, fetch := callerOf(r.Context()), n
	if !c.canSeeAll() {
		fetch = api.MaxTop
	}
	top := s.Top(r.Context(), by, fetch, node == "local")
	if !c.canSeeAll() {
		top.Keys = slices.DeleteFunc(top.Keys, func(k api.TopKey) bool { return !c.canSee(k.Policy) })
		top.Keys = top.Keys[:min(n, len(top.Keys))]
		top.Callers = slices.DeleteFunc(top.Callers, func(other api.TopCaller) bool { return other.Caller != c.id() })
	}
	return respondOK(w, top)
}
