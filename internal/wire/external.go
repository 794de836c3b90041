package wire

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/rlstore/rlstore/api"
)

// AdHocPrefix is the name prefix for ad hoc limits, which come with a request rather than from the catalog.
// Both inline and external limits are ad hoc.
const AdHocPrefix = "inline:"

// Envoy and Redis clients define their limits outside the catalog. Their buckets use these policy names.
const (
	EnvoyPolicy = AdHocPrefix + "envoy"
	RedisPolicy = AdHocPrefix + "redis"
)

// ExternalName returns a name that stands for [EnvoyPolicy] or [RedisPolicy] with the limit l. A batch carries it
// like the name of a policy, and the node reads the limit from it. A key keeps the same bucket whatever l is, so
// changing the limit doesn't reset its usage.
//
// The name is the policy, followed by the algorithm, rate, period and burst: "inline:redis 0 3 1000000000 3". A last
// number is the day on which a week begins, with 1 for Monday.
func ExternalName(policy string, l Limit) string {
	name := append(make([]byte, 0, 80), policy...)
	for _, n := range [...]int64{int64(l.Algorithm), l.Rate, l.PerNS, l.Burst} {
		name = strconv.AppendInt(append(name, ' '), n, 10)
	}
	if l.StartsOn != 0 {
		name = strconv.AppendInt(append(name, ' '), int64(l.StartsOn), 10)
	}
	return string(name)
}

// IsExternal reports whether name has the prefix of a name returned by [ExternalName].
func IsExternal(name string) bool {
	return strings.HasPrefix(name, EnvoyPolicy+" ") || strings.HasPrefix(name, RedisPolicy+" ")
}

// CheckNotExternal returns a problem if a policy name refers to external limits. Such a name would let the caller
// choose its own limit.
func CheckNotExternal(name string) error {
	if IsExternal(name) {
		return api.NewProblem(api.InvalidRequest, "policy names that begin with %s are reserved", AdHocPrefix)
	}
	return nil
}

// ParseExternal is the inverse of [ExternalName]. It doesn't check the values.
func ParseExternal(name string) (policy string, l Limit, err error) {
	_, err = fmt.Sscan(name+" 0", &policy, &l.Algorithm, &l.Rate, &l.PerNS, &l.Burst, &l.StartsOn)
	return policy, l, err
}
