package overrides

import (
	"cmp"

	"github.com/rlstore/rlstore/api"
)

// LimitsSetBy returns the custom limits that a policy's changes have set, by revision. The history doesn't store them,
// so it has only those of overrides that still exist. It stops at the first error from explain.
func LimitsSetBy(
	changes []api.PolicyRevision, explain func(key string) (api.Explanation, error),
) map[uint64][]api.Limit {
	limits := map[uint64][]api.Limit{}
	seen := map[api.OverrideID]bool{}
	for _, r := range changes {
		id := api.OverrideID{Key: r.Override, Network: r.Network}
		setsLimits := r.Change == api.OverrideSet && r.Plan == "" && r.Action == ""
		if !setsLimits || seen[id] {
			continue
		}
		seen[id] = true
		x, err := explain(cmp.Or(id.Key, id.Network))
		if err != nil {
			break
		}
		for _, stack := range Stacks(&x) {
			for _, layer := range Of(stack) {
				if stack.ID() == id && layer.Revision == r.Revision {
					limits[r.Revision] = layer.Limits
				}
			}
		}
	}
	return limits
}
