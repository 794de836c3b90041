package httpapi

import (
	"net/http"
	"slices"

	"github.com/rlstore/rlstore/api"
)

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
	c, search := callerOf(r.Context()), n
	if !c.seesAll() {
		search = api.MaxTop
	}
	top := s.Top(r.Context(), by, search, node == "local")
	if !c.seesAll() {
		top.Keys = slices.DeleteFunc(top.Keys, func(k api.TopKey) bool { return !c.sees(k.Policy) })
		top.Keys = top.Keys[:min(n, len(top.Keys))]
		top.Callers = slices.DeleteFunc(top.Callers, func(other api.TopCaller) bool { return other.Caller != c.id() })
	}
	return respondOK(w, top)
}
