package rules

import (
	"cmp"
	"errors"
	"fmt"
	"strings"
	"time"

	rls "github.com/envoyproxy/go-control-plane/envoy/service/ratelimit/v3"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/policy"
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
		if length == window || length == 30*day && window == 31*day { // the cluster counts a month as 31 days
			return unit
		}
	}
	return rls.RateLimitResponse_RateLimit_UNKNOWN
}

// ParseWeekStart returns 1 for Monday, up to 7 for Sunday. For Thursday, on which weeks begin by default, it returns 0.
func ParseWeekStart(name string) (uint8, error) {
	for n := range uint8(7) {
		switch weekday := time.Weekday((n + 1) % 7); {
		case !strings.EqualFold(strings.TrimSpace(name), weekday.String()):
		case weekday == time.Thursday:
			return 0, nil
		default:
			return n + 1, nil
		}
	}
	return 0, errors.New("no such day")
}

// Limit is the rate_limit block of a rule.
type Limit struct {
	Name, Unit, Algorithm string
	Requests              uint32 `yaml:"requests_per_unit"`
	Burst                 uint32
	Unlimited             bool
	Replaces              []struct{ Name string }

	multiplier uint32 // how many units a window lasts; 0 if the request didn't say, which means 1

	// prepare sets these.
	window    time.Duration                    // 0 for a calendar month
	shift     time.Duration                    // see [policy.ExternalShift]
	Reported  *rls.RateLimitResponse_RateLimit `yaml:"-"` // the limit as responses report it
	Encoded   string                           `yaml:"-"` // the result of [wire.ExternalName]
	KeySuffix string                           `yaml:"-"` // appended to keys, so that each limit gets its own bucket
}

// IsCounter reports whether l is a fixed window. The cluster only counts the hits of such a limit, down from
// [api.MaxCost], and the service compares the count with the limit. This keeps the count exact far above the
// limit, and when the limit changes.
func (l *Limit) IsCounter() bool { return l.Algorithm != api.AlgorithmTokenBucket }

// prepare checks l and sets its remaining fields.
func (l *Limit) prepare(options Options) error {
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
	switch {
	case l.multiplier > 1 && int64(l.multiplier) > int64(policy.MaxPer)/stored.PerNS:
		return fmt.Errorf("unit_multiplier %d makes the window longer than 366 days", l.multiplier)
	case l.multiplier > 1:
		stored.PerNS *= int64(l.multiplier)
		l.KeySuffix += fmt.Sprint("*", l.multiplier)
	case options.CalendarMonths && unit == rls.RateLimitResponse_RateLimit_MONTH && l.IsCounter():
		stored.PerNS = 0
		l.KeySuffix += " calendar"
	}
	if options.WeekStart != 0 && unit == rls.RateLimitResponse_RateLimit_WEEK && l.IsCounter() {
		stored.StartsOn = options.WeekStart
		l.KeySuffix += fmt.Sprint(" from day ", options.WeekStart)
	}
	l.window, l.shift = time.Duration(stored.PerNS), policy.ExternalShift(stored)
	l.Encoded = wire.ExternalName(wire.EnvoyPolicy, stored)
	l.Reported = &rls.RateLimitResponse_RateLimit{Name: l.Name, RequestsPerUnit: l.Requests, Unit: unit}
	if l.multiplier > 0 {
		l.Reported.UnitMultiplier = wrapperspb.UInt32(l.multiplier)
	}
	return nil
}

// UntilReset returns the time from now to the end of a counter's window in the cluster.
func (l *Limit) UntilReset(now time.Time) time.Duration {
	if l.window == 0 {
		year, month, _ := now.UTC().Date()
		return time.Date(year, month+1, 1, 0, 0, 0, 0, time.UTC).Sub(now)
	}
	elapsed := time.Duration(now.UnixNano()) + l.shift - 4*day // the cluster counts from the first Monday of 1970
	return l.window - elapsed%l.window
}

// String returns the text for /rlconfig.
func (l *Limit) String() string {
	text := fmt.Sprintf("unit=%s requests_per_unit=%d", l.Reported.Unit, l.Requests)
	if !l.IsCounter() {
		text += fmt.Sprintf(" burst=%d", l.Burst)
	}
	return text
}
