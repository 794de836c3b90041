package catalogfsm

import (
	"cmp"
	"math"
	"slices"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/algorithm"
	"github.com/rlstore/rlstore/fsm/calendar"
	"github.com/rlstore/rlstore/fsm/header"
	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/wire"
)

// An override with until ends at a time of day, but all expiry is ordered by cluster time, which pauses while all nodes are down. So
// such an override also has the cluster time that is expected then. The leader sends the time of day along with the commands that
// need it. If the two clocks have moved apart, all those expiry times are computed again.
//
// The removal reaches the shards some milliseconds later. At the end of a window, that would give away the next allowance. So the limits
// of a plan that ends then name those that follow, and the shard switches by its own clock.

// maxDrift is how many nanoseconds they may be off. So an override can end that much late, but never early.
const maxDrift = 50_000_000

// unknownOffset is a [View.clockOffset] that no clock has.
const unknownOffset = 1

// Clock is the leader's time of day at a command's timestamp. It needs format 6.
type Clock struct {
	Wall int64 `json:"wall"`          // nanoseconds since 1970
	Lag  int64 `json:"lag,omitempty"` // how far a shard or most clocks may be behind that; an until waits for them
}

// WithClock returns c with a clock, if c needs one in the catalog v.
func (c Command) WithClock(v *View, clock Clock) Command {
	hasUntil := func(o api.Override) bool { return o.Until != "" }
	switch {
	case c.Expire != nil && v.clockOffset != 0:
		c.Expire = &Expire{Clock: clock}
	case c.PutOverride != nil && hasUntil(c.PutOverride.Override):
		c.PutOverride = new(*c.PutOverride)
		c.PutOverride.Clock = clock
	case c.EditOverrides != nil && slices.ContainsFunc(c.EditOverrides.Put, hasUntil):
		c.EditOverrides = new(*c.EditOverrides)
		c.EditOverrides.Clock = clock
	}
	return c
}

// TimeOfDay returns the time of day that the log implies at a cluster time. ok is false if it implies none.
func (v *View) TimeOfDay(now uint64) (wall int64, ok bool) {
	return int64(now) + v.clockOffset, v.clockOffset != 0 && v.clockOffset != unknownOffset
}

// HasDrifted reports whether an [Expire] at a time of day and a cluster time would correct the expiry times.
func (v *View) HasDrifted(wall int64, now uint64) bool {
	drift := wall - int64(now) - v.clockOffset
	return v.clockOffset != 0 && max(drift, -drift) > maxDrift
}

// LeftAtExpiry returns how many nanoseconds an override with until may still last at its expiry time, by a clock and a cluster time.
func (v *View) LeftAtExpiry(clock Clock, now uint64) uint64 {
	if v.clockOffset == 0 {
		return 0
	}
	return uint64(max(0, v.clockOffset-(clock.Wall-clock.Lag-int64(now))))
}

// expiryAt returns the cluster time that is expected at a time of day.
func (v *View) expiryAt(until int64) uint64 { return uint64(max(1, until-v.clockOffset)) }

// expiryOf returns when an override that is written now expires.
func (v *View) expiryOf(doc *api.Override, now uint64) uint64 {
	if until := policy.UntilOf(doc); until != 0 && v.clockOffset != 0 {
		return v.expiryAt(until)
	}
	return expiresAt(now, doc.TTL)
}

// followClock corrects the expiry times if need be, and reports whether it has. That is no edit, so policies keep their revisions.
func (v *View) followClock(clock Clock, now uint64) (changed bool) {
	if clock.Wall == 0 || v.clockOffset != 0 && !v.HasDrifted(clock.Wall, now) {
		return false
	}
	v.clockOffset = clock.Wall - int64(now)
	for _, p := range v.Policies() {
		list := slices.DeleteFunc(p.expired(math.MaxUint64), func(o *override) bool { return !o.hasUntil() })
		for i := range list {
			list[i] = v.retimed(list[i])
		}
		if len(list) > 0 {
			v.setPolicy(v.resolve(p.Doc, p.with(list), p.history))
		}
	}
	return true
}

func (o *override) hasUntil() bool { return o != nil && (o.until != 0 || o.then.hasUntil()) }

func (v *View) retimed(old *override) *override {
	if !old.hasUntil() {
		return old
	}
	o := *old
	if o.then = v.retimed(old.then); o.until != 0 {
		o.expires = v.expiryAt(o.until)
	}
	return &o
}

// hasEnded reports whether a layer has expired. Without a clock, it goes by cluster time alone.
func (o *override) hasEnded(clock Clock, now uint64) bool {
	return hasExpired(o.expires, now) && (clock.Wall == 0 || o.until <= clock.Wall-clock.Lag)
}

// Renewal returns when the window at a time of day ends for the keys of an override that is written then. ok is false if p has no
// billed limit.
func (p *Policy) Renewal(doc api.Override, wall int64) (end int64, ok bool) {
	day := cmp.Or(policy.BillingDay(&doc), p.billingDay(api.OverrideID{Key: doc.Key, Network: doc.Network}))
	return renewalOf(p.Set, day, wall)
}

// renewalOf is like [Policy.Renewal] for the longest limit of s with keep or credits. day replaces its billing day, unless it is 0.
func renewalOf(s *policy.Set, day, wall int64) (end int64, ok bool) {
	var billed *wire.Limit
	for _, l := range s.Limits[:len(s.Limits)-s.PoolLimits] {
		if (l.Keep > 0 || l.Credits) && (billed == nil || l.Window() > billed.Window()) {
			billed = &l
		}
	}
	if billed == nil {
		return 0, false
	}
	if day != 0 && billed.PerNS == 0 {
		billed.StartsOn = uint8(day)
	}
	return new(algorithm.New(*billed, calendar.NewZone(s.Zone), header.Newest)).Calendar().NthStart(wall, 1)
}

// withEnd returns the set s of a key with the limits that follow it, if a window of s ends at until. That may be 0.
func (p *Policy) withEnd(s *policy.Set, key string, until int64, next basis) *policy.Set {
	if until == 0 || s.Promoted != nil || s.Mode != wire.ModeStrict {
		return s
	}
	if end, _ := renewalOf(s, 0, until-1); end != until {
		return s
	}
	ending, following := s.LimitSet, p.setOf(key, "", next).LimitSet
	following.Revision = 0
	ending.Until, ending.Next = until, string(wire.AppendLimitSet(nil, &following))
	if len(s.Encoded)+len(ending.Next) > wire.MaxOpBytes/2 {
		return s
	}
	return policy.NewSet(ending)
}

// HasEnd reports whether a layer of a target ends at a time of day.
func (p *Policy) HasEnd(id api.OverrideID, wall int64) bool {
	return p.get(id).find(func(layer *override) bool { return layer.until == wall }) != nil
}
