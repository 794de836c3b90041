// Package policy converts a normalized policy into a [Set], the plain numbers that the state machines use. Parsing and
// normalizing the user's document is the job of package policydoc.
//
// Replicas call this package while they apply the log, so its checks and results are part of the format.
package policy

import (
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/util/limitheader"
	"github.com/rlstore/rlstore/internal/wire"
)

// Bounds of a policy's limits.
const (
	MaxLimits     = 16 // per key
	MaxPoolLimits = 4

	MinPer = api.Duration(time.Millisecond)
	MaxPer = 366 * day

	day = api.Duration(24 * time.Hour)
)

// DefaultCheck applies to a policy without the field check.
var DefaultCheck = api.Check{Key: []string{api.KeyAddress}, Proxies: 1}

// Choices lists the values of a field. The first is the default.
type Choices []string

// The allowed values of each field that has a fixed set of choices. A value's index is its number in package wire,
// except for Headers and mode auto.
var (
	Headers      = Choices{limitheader.XRateLimit, limitheader.XRateLimitUnix, limitheader.None}
	Modes        = Choices{api.ModeStrict, api.ModeLeased, api.ModeSoft, api.ModeAuto}
	FailureRules = Choices{api.FailClosed, api.FailOpen, api.FailLocal}
	Enforcements = Choices{api.EnforcementEnforce, api.EnforcementShadow, api.EnforcementOff} // strictest first
	Actions      = Choices{api.ActionAllow, api.ActionDeny, api.ActionBan}
	Algorithms   = algorithmNames()
)

func algorithmNames() (names Choices) {
	for _, t := range wire.Algorithms {
		names = append(names, t.Name)
	}
	return names
}

// number returns the index of a value. An unknown value counts as the default.
func (ch Choices) number(value string) int { return max(0, slices.Index(ch, value)) }

// New returns a policy with default settings, and no limits yet.
func New(name string) api.Policy {
	return api.Policy{
		Name: name, Mode: api.ModeStrict, OnUnavailable: api.FailClosed, Enforcement: api.EnforcementEnforce,
	}
}

// HasPermits reports whether p has a concurrency limit, even in its anonymous part.
func HasPermits(p *api.Policy) bool {
	return anyLimit(p, func(l api.Limit) bool { return wire.TraitsOf(l).Permits })
}

// HasPool reports whether p or its anonymous part has a pool.
func HasPool(p *api.Policy) bool {
	return len(p.Pool) > 0 || p.Anonymous != nil && len(p.Anonymous.Pool) > 0
}

// CountsNetworks reports whether a check has the source network. It may be nil.
func CountsNetworks(c *api.Check) bool { return c != nil && slices.Contains(c.Key, api.KeyNetwork) }

// HasCalendar reports whether a limit of p needs a time zone, even in its pool or its anonymous part.
func HasCalendar(p *api.Policy) bool {
	return anyLimit(p, func(l api.Limit) bool { return wire.TraitsOf(l).Calendar })
}

// HasShadowLimit reports whether a limit of p has an enforcement of its own.
func HasShadowLimit(p *api.Policy) bool {
	return anyLimit(p, func(l api.Limit) bool { return l.Enforcement == api.EnforcementShadow })
}

// HasCredits reports whether a limit of p has credits.
func HasCredits(p *api.Policy) bool { return slices.ContainsFunc(p.Limits, hasCredits) }

func hasCredits(l api.Limit) bool { return l.Credits }

// HasOverage reports whether a limit of p has overage, even in a plan or its anonymous part.
func HasOverage(p *api.Policy) bool {
	for _, limits := range p.Plans { // order-free: any one is enough
		if slices.ContainsFunc(limits, hasOverage) {
			return true
		}
	}
	return anyLimit(p, hasOverage)
}

func hasOverage(l api.Limit) bool { return l.Overage }

// HasHeadroom reports whether a limit of p has headroom, even in its pool or its anonymous part.
func HasHeadroom(p *api.Policy) bool {
	return anyLimit(p, func(l api.Limit) bool { return l.Headroom != "" })
}

func anyLimit(p *api.Policy, is func(api.Limit) bool) bool {
	part := AnonymousPart(p)
	return slices.ContainsFunc(slices.Concat(p.Limits, p.Pool), is) || part != nil && anyLimit(part, is)
}

// ParsePercent parses a text such as "80%". It returns 0 if the text is invalid.
func ParsePercent(text string) uint8 {
	digits, ok := strings.CutSuffix(text, "%")
	if n, err := strconv.ParseUint(digits, 10, 8); ok && err == nil && n <= 100 {
		return uint8(n)
	}
	return 0
}

// parseWarnAt parses a text such as "80%,100%". It returns nil unless the shares are valid and ascend.
func parseWarnAt(text string) (shares []uint8) {
	var last uint8
	for part := range strings.SplitSeq(text, ",") {
		share := ParsePercent(part)
		if share <= last {
			return nil
		}
		shares, last = append(shares, share), share
	}
	return shares
}

// AnonymousPart returns the policy for p's anonymous takes, or nil if they have no limits of their own.
func AnonymousPart(p *api.Policy) *api.Policy {
	if p.Anonymous == nil {
		return nil
	}
	anon := *p
	anon.Name, anon.Anonymous, anon.Plans = api.Anonymous(p.Name), nil, nil
	anon.Limits, anon.Pool, anon.MaxKeys = p.Anonymous.Limits, p.Anonymous.Pool, p.Anonymous.MaxKeys
	return &anon
}

// MoreLenient returns the more lenient of two enforcements. Unknown values count as [api.EnforcementEnforce].
func MoreLenient(a, b string) string {
	return Enforcements[max(Enforcements.number(a), Enforcements.number(b))]
}
