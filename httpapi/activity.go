package httpapi

import (
	"cmp"
	"net/http"
	"slices"

	"github.com/rlstore/rlstore/api"
)

const defaultDenials = 100

func (s *service) traffic(w http.ResponseWriter, r *http.Request) error {
	policy, err := policyParameter(r)
	if err != nil {
		return err
	}
	return respondOK(w, s.Traffic(r.Context(), policy, callerOf(r.Context()).permissions.Namespaces))
}

func (s *service) denials(w http.ResponseWriter, r *http.Request) error {
	var q api.DenialQuery
	var errs [5]error
	q.Key, errs[0] = parameter(r, "key")
	q.Policy, errs[1] = policyParameter(r)
	q.Since, errs[2] = s.timeParameter(r, "since")
	q.Until, errs[3] = s.timeParameter(r, "until")
	q.Limit, errs[4] = countParameter(r, "limit", defaultDenials, api.MaxDenials)
	if err := cmp.Or(errs[:]...); err != nil {
		return err
	}
	return respondOK(w, s.Denials(r.Context(), q, callerOf(r.Context()).permissions.Namespaces))
}

const defaultTop = 20 // keys, and as many callers

func (s *service) top(w http.ResponseWriter, r *http.Request) error {
	by, err := parameter(r, "by")
	if err != nil {
		return err
	}
	switch by {
	case "":
		by = api.TopDenied
	case api.TopDenied, api.TopTaken:
	default:
		return api.NewProblem(api.InvalidRequest, "by must be %s or %s, not %.40q", api.TopDenied, api.TopTaken, by)
	}
	n, err := countParameter(r, "n", defaultTop, api.MaxTop)
	if err != nil {
		return err
	}
	node, err := parameter(r, "node")
	if err != nil {
		return err
	}
	if node != "" && node != "local" {
		return api.NewProblem(api.InvalidRequest, `node must be local, not %.40q; remove it to include all nodes`, node)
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
