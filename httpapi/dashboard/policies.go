package dashboard

import (
	"cmp"
	"fmt"
	"net/url"
	"slices"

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

// loadBusiest lists the policies with the most takes, and fills up with others by name.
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
	slices.SortFunc(policies, func(a, b api.Policy) int { return t.busierFirst(a.Name, b.Name) })
}

// busierFirst compares two policies by their takes in the last minute. Failed takes aren't counted, so in an outage,
// only the totals tell a busy policy that fails closed from an idle one.
func (t traffic) busierFirst(a, b string) int {
	return cmp.Or(
		cmp.Compare(t.Policies[b].Now.Takes, t.Policies[a].Now.Takes),
		cmp.Compare(t.Totals[b], t.Totals[a]),
		cmp.Compare(a, b))
}

// busiest returns the names of up to n policies that had takes.
func busiest(t traffic, n int) (names []string) {
	for name, p := range t.Policies {
		if p.Now.Takes > 0 || t.Totals[name] > 0 {
			names = append(names, name)
		}
	}
	slices.SortFunc(names, t.busierFirst)
	return names[:min(n, len(names))]
}

// policiesPage searches all policies by name.
func policiesPage(req *pageRequest) (any, error) {
	query := url.Values{
		"contains": {req.pastedName("contains")},
		"after":    {req.FormValue("after")},
		"limit":    {fmt.Sprint(policiesPerPage)},
	}
	var t policyTable
	err := cmp.Or(req.listPolicies(query.Encode(), &t.PolicyList), req.get("/v1/traffic?gaps=true", &t.Traffic))
	req.Status.measureOutage(t.Traffic)
	t.Status = req.Status
	return t, err
}
