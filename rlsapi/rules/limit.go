package rules

import (
	"cmp"
	"errors"
	"fmt"
	"strings"
	"time"

	rls "github.com/envoyproxy/go-control-plane/envoy/service/ratelimit/v3"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/wire"
)

// Unit is a unit of time. All of Envoy's messages use the same numbers for the units.
type Unit = rls.RateLimitResponse_RateLimit_Unit

const day = 24 * time.Hour

var unitLengths = map[Unit]time.Duration{
	rls.RateLimitResponse_RateLimit_SECOND: time.Second,
	rls.RateLimitResponse_RateLimit_MINUTE: time.Minute,
	rls.RateLimitResponse_RateLimit_HOUR:   time.Hour,
	rls.RateLimitResponse_RateLimit_DAY:    day,
	rls.RateLimitResponse_RateLimit_WEEK:   7 * day,
	rls.RateLimitResponse_RateLimit_MONTH:  30 * day,
	rls.RateLimitResponse_RateLimit_YEAR:   365 * day,
}

// UnitOf returns the unit that is as long as a window, or UNKNOWN.
func UnitOf(window time.Duration) Unit {
	for unit, length := range unitLengths {
		if length == window || length == 30*day && window == 31*day { // the store counts a month as 31 days
			return unit
		}
	}
	return rls.RateLimitResponse_RateLimit_UNKNOWN
}

// Limit is the rate_limit block of a rule.
type Limit struct {
	Name, Unit, Algorithm string
	Requests              uint32 `yaml:"requests_per_unit"`
	Burst                 uint32
	Unlimited             bool
	Replaces              []struct{ Name string }

	// Prepare sets these.
	Reported  *rls.RateLimitResponse_RateLimit `yaml:"-"` // the limit as responses report it
	Encoded   string                           `yaml:"-"` // the result of [wire.ExternalName]
	KeySuffix string                           `yaml:"-"` // appended to keys, so that each limit gets its own bucket
}

// IsCounter reports whether l is a fixed window. The store only counts the hits of such a limit, down from
// [api.MaxCost], and the service compares the count with the limit. This keeps the count exact far above the
// limit, and when the limit changes.
func (l *Limit) IsCounter() bool { return l.Algorithm != api.AlgorithmTokenBucket }

// Prepare checks l and sets its remaining fields.
func (l *Limit) Prepare() error {
	unit := Unit(rls.RateLimitResponse_RateLimit_Unit_value[strings.ToUpper(l.Unit)])
	stored := wire.Limit{
		Algorithm: wire.FixedWindow, Rate: api.MaxCost, Burst: api.MaxCost, PerNS: int64(unitLengths[unit]),
	}
	l.KeySuffix = " " + strings.ToLower(l.Unit)
	switch {
	case l.Unlimited && stored.PerNS != 0:
		return errors.New("should not specify rate limit unit when unlimited")
	case !l.Unlimited && stored.PerNS == 0:
		return fmt.Errorf("invalid rate limit unit '%s'", l.Unit)
	case !l.IsCounter() && l.Requests == 0:
		return errors.New("a token_bucket needs requests_per_unit above 0")
	case !l.IsCounter():
		l.Burst = cmp.Or(l.Burst, l.Requests)
		l.KeySuffix += " bucket"
		stored.Algorithm, stored.Rate, stored.Burst = wire.TokenBucket, int64(l.Requests), int64(l.Burst)
	case l.Algorithm != "" && l.Algorithm != api.AlgorithmFixedWindow:
		return fmt.Errorf("invalid algorithm '%s'; use fixed_window or token_bucket", l.Algorithm)
	case l.Burst != 0:
		return errors.New("burst needs 'algorithm: token_bucket'")
	}
	for _, other := range l.Replaces {
		switch other.Name {
		case "":
			return errors.New("should not have an empty replaces entry")
		case l.Name:
			return errors.New("replaces should not contain name of same descriptor")
		}
	}
	l.Encoded = wire.ExternalName(wire.EnvoyPolicy, stored)
	l.Reported = &rls.RateLimitResponse_RateLimit{Name: l.Name, RequestsPerUnit: l.Requests, Unit: unit}
	return nil
}

// String returns the text for /rlconfig.
func (l *Limit) String() string {
	text := fmt.Sprintf("unit=%s requests_per_unit=%d", l.Reported.Unit, l.Requests)
	if !l.IsCounter() {
		text += fmt.Sprintf(" burst=%d", l.Burst)
	}
	return text
}
