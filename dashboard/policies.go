package dashboard

import (
	"cmp"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"strings"

	"github.com/rlstore/rlstore/api"
)

// How many policies a page lists. A cluster may have 10,000.
const (
	overviewPolicies = 20
	policiesPerPage  = 100
)

// policyTable is a list of policies with their traffic.
type policyTable struct {
	api.PolicyList
	Traffic api.Traffic
}

// loadBusiest lists the policies with the most takes in the last minute, and fills up with others by name.
func (t *policyTable) loadBusiest(req *pageRequest) error {
	if err := req.get(fmt.Sprint("/v1/policies?limit=", overviewPolicies), &t.PolicyList); err != nil {
		return err
	}
	busierFirst := func(a, b string) int {
		return cmp.Or(cmp.Compare(t.Traffic.Policies[b].Now.Takes, t.Traffic.Policies[a].Now.Takes), cmp.Compare(a, b))
	}
	if t.After != "" {
		active := maps.Clone(t.Traffic.Policies)
		maps.DeleteFunc(active, func(_ string, p api.PolicyTraffic) bool { return p.Now.Takes == 0 })
		busiest := slices.SortedFunc(maps.Keys(active), busierFirst)
		for _, name := range busiest[:min(overviewPolicies, len(busiest))] {
			if name <= t.After {
				continue // already in the list
			}
			if p, err := req.policy(name); err == nil {
				t.Policies = append(t.Policies, p)
			} else if api.AsProblem(err).Code != api.UnknownPolicy { // inline limits have traffic, but no policy
				return err
			}
		}
	}
	slices.SortFunc(t.Policies, func(a, b api.Policy) int { return busierFirst(a.Name, b.Name) })
	t.Policies = t.Policies[:min(overviewPolicies, len(t.Policies))]
	return nil
}

// policiesPage searches all policies by name.
func policiesPage(req *pageRequest) (any, error) {
	query := url.Values{
		"contains": {strings.ToLower(strings.TrimSpace(req.FormValue("contains")))}, // names are in lower case
		"after":    {req.FormValue("after")},
		"limit":    {fmt.Sprint(policiesPerPage)},
	}
	var t policyTable
	err := cmp.Or(req.get("/v1/policies?"+query.Encode(), &t.PolicyList), req.get("/v1/traffic", &t.Traffic))
	return t, err
}
