package policy

import (
	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/wire"
)

// External limits belong to Envoy rules and Redis commands. They are not in the catalog: a batch carries each one in
// a policy name. These places know about them:
//
//   - wire/external.go encodes the name, for rlsapi/rules and respapi.
//   - limiter/resolve.go calls [ParseExternal] instead of asking the catalog, and caches the result.
//   - fsm/store/overflow.go counts their memory together with that of inline limits.
//   - Metrics and rankings show them as [AdHocLabel].
//   - client/unavailable.go doesn't ask for their failure rule, because they have no policy.
//   - httpapi/operation.go and respapi/takes.go reject their names. That is not a security boundary, because a
//     binary batch accepts them.

// ParseExternal returns the limits for a name created by [wire.ExternalName].
func ParseExternal(external string) (*Set, error) {
	name, l, err := wire.ParseExternal(external)
	amountsOK := min(l.Rate, l.Burst) >= 1 && max(l.Rate, l.Burst) <= api.MaxCost
	periodOK := l.PerNS >= int64(MinPer) && l.PerNS <= int64(MaxPer) ||
		l.PerNS == 0 && l.Algorithm.Traits().Calendar // a calendar month
	if err != nil || !l.Algorithm.Traits().External || !amountsOK || !periodOK {
		return nil, api.NewProblem(api.InvalidRequest,
			"the rate and the burst must be 1 to %d, and the period 1 ms to 366 days", api.MaxCost)
	}
	l.Name = "limit"
	set := wire.LimitSet{Policy: name, Limits: []wire.Limit{l}}
	if l.Algorithm.Traits().Calendar && l.PerNS > int64(day) {
		// Envoy counts windows from 1970-01-01, four days before the Monday on which our calendar starts.
		set.Zone = []api.ZoneShift{{0, 4 * 24 * 3600}}
	}
	return NewSet(set), nil
}
