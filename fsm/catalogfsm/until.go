package catalogfsm

import (
	"math"
	"slices"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/policy"
)

// An override with until ends at a time of day, but all expiry is ordered by cluster time, which pauses while all nodes are down. So
// such an override also has the cluster time that is expected then. The leader sends the time of day along with the commands that
// need it. If the two clocks have moved apart, all those expiry times are computed again.

// maxDrift is how many nanoseconds they may be off. So an override can end that much late, but never early.
const maxDrift = 50_000_000

// unknownOffset is a [View.clockOffset] that no clock has.
const unknownOffset = 1

// Clock is the leader's time of day at a command's stamp. It needs format 6.
type Clock struct {
	Wall int64 `json:"wall"`          // nanoseconds since 1970
	Lag  int64 `json:"lag,omitempty"` // how far a shard's time of day is behind that, so that its windows end later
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

// BillingDay returns the day on which the months of an override's keys start once it is written, or 0 for the policy's.
func (p *Policy) BillingDay(doc api.Override) int64 {
	if day := policy.BillingDay(&doc); day != 0 {
		return day
	}
	return p.overrides.billingDay(api.OverrideID{Key: doc.Key, Network: doc.Network})
}
