package dashboard

import (
	"cmp"
	"fmt"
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
	Traffic traffic
	Status  clusterStatus
}

// loadBusiest lists the policies with the most takes in the last minute, and fills up with others by name.
func (t *policyTable) loadBusiest(req *pageRequest) error {
	if err := req.listPolicies(fmt.Sprint("limit=", overviewPolicies), &t.PolicyList); err != nil {
		return err
	}
	if t.After != "" {
		for _, name := range busiest(t.Traffic, overviewPolicies) {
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
	sortByTraffic(t.Policies, t.Traffic)
	t.Policies = t.Policies[:min(overviewPolicies, len(t.Policies))]
	return nil
}

func sortByTraffic(policies []api.Policy, t traffic) {
	rankOf := func(p api.Policy) rank { return rank{p.Name, t.Policies[p.Name].Now.Takes} }
	slices.SortFunc(policies, func(a, b api.Policy) int { return busierFirst(rankOf(a), rankOf(b)) })
}

type rank struct {
	name  string
	takes uint64 // in the last minute
}

func busierFirst(a, b rank) int {
	return cmp.Or(cmp.Compare(b.takes, a.takes), cmp.Compare(a.name, b.name))
}

// busiest returns the names of up to n policies that had takes in the last minute.
func busiest(t traffic, n int) (names []string) {
	var active []rank
	for name, p := range t.Policies {
		if p.Now.Takes > 0 {
			active = append(active, rank{name, p.Now.Takes})
		}
	}
	slices.SortFunc(active, busierFirst)
	for _, r := range active[:min(n, len(active))] {
		names = append(names, r.name)
	}
	return names
}

// policiesPage searches all policies by name.
func policiesPage(req *pageRequest) (any, error) {
	query := url.Values{
		"contains": {strings.ToLower(strings.TrimSpace(req.FormValue("contains")))}, // names are in lower case
		"after":    {req.FormValue("after")},
		"limit":    {fmt.Sprint(policiesPerPage)},
	}
	var t policyTable
	err := cmp.Or(
		req.listPolicies(query.Encode(), &t.PolicyList), req.get("/v1/traffic?gaps=true", &t.Traffic), req.loadStatus())
	req.Status.measureOutage(t.Traffic)
	t.Status = req.Status
	return t, err
}
