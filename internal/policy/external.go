package policy

import (
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/wire"
)

// External limits belong to Envoy rules and Redis commands. They are not in the catalog: a batch carries each one in
// a policy name. These places know about them:
//
//   - wire/external.go encodes the name, for server/envoy/rules and server/redis.
//   - limiter/resolve.go calls [ParseExternal] instead of asking the catalog, and caches the result.
//   - fsm/store/overflow.go counts their memory together with that of inline limits.
//   - Metrics and rankings show them as [AdHocLabel].
//   - client/unavailable.go doesn't ask for their on_unavailable setting, because they have no policy.
//   - httpapi/operation.go and server/redis/takes.go reject their names. That is not a security boundary, because a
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
	shift := ExternalShift(l)
	l.Name, l.StartsOn = "limit", 0
	set := wire.LimitSet{Policy: name, Limits: []wire.Limit{l}}
	if shift != 0 {
		set.Zone = []api.ZoneShift{{0, int64(shift / time.Second)}}
	}
	return NewSet(set), nil
}

// ExternalShift returns how much earlier than a Monday the windows of an external limit begin.
func ExternalShift(l wire.Limit) time.Duration {
	if !l.Algorithm.Traits().Calendar || l.PerNS <= int64(day) {
		return 0
	}
	// Without a day, Envoy counts from 1970-01-01, a Thursday. A shift is at most four days.
	return time.Duration([...]int{4, 0, -1, -2, 4, 3, 2, 1}[l.StartsOn%8]) * time.Duration(day)
}
