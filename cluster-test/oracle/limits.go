package oracle

import (
	"fmt"
	"math"
	"math/big"
	"slices"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/wire"
)

// This file models sets of limits, and token buckets. The rules are in the package comment of fsm/algorithm.
//
// The model of the token bucket counts in units of 1/per tokens, so that all values are integers: in dt
// nanoseconds, a bucket gets rate*dt units, and a token has per units.

// LimitSet holds the limits of a policy at a revision.
type LimitSet struct {
	Policy      string
	Revision    uint64
	Limits      []Limit
	Meters      []Meter     // from format 4 on
	minBurst    int64       // the smallest burst, which is the largest cost that can pass
	rejection   api.Code    // the error for every operation if the limits are invalid
	shadow      bool        // denied takes are allowed anyway
	Off         bool        // a take passes, and is not charged
	hasTurns    bool        // see turns.go
	permits     bool        // there is a concurrency limit, so takes are rejected
	warns       bool        // a limit has warn_at
	Pool        int         // how many of the last limits belong to the pool
	maxKeys     int64       // how many keys may have their own buckets; 0 means no limit
	LeaseTTL    int64       // maximum lifetime of a lease in milliseconds, or 0
	Mode        wire.Mode   // auto is leased here
	Action      wire.Action // of the key's override
	isNamed     bool        // the limits are for exactly one key
	keepsLimits bool        // that is a ban or has a ttl, and covers no permanent action
	blockForMS  []int64
	later       map[byte]*LimitSet // the same limits with the rules of later formats
}

// keyLimits returns how many limits are for single keys.
func (s *LimitSet) keyLimits() int { return len(s.Limits) - s.Pool }

// Limit is one limit of a set.
type Limit struct {
	Name      string
	Algorithm wire.Algorithm
	Rate, Per int64 // rate tokens every per nanoseconds; per is 0 for a monthly window
	Burst     int64 // capacity; a window's rate, or a concurrency limit's permits
	Shadow    bool  // it is in shadow mode
	Credits   bool
	Overage   bool
	headroom  uint8           // percent
	zone      []api.ZoneShift // of a fixed window
	startsOn  int             // the day on which a monthly window begins; 0 means 1
	keep      int64           // finished windows whose usage is kept
	unit      string
	warnAt    uint8 // percent, or 0
	old       bool  // it has the rules of formats 1 and 2
	ledger    bool  // it has those of format 4 or later
	movable   bool  // it is monthly, and has those of format 5
	long      bool  // it has those of format 6
	renews    bool  // it is monthly, and has those of format 13
	ofPlan    bool  // a permanent plan has set startsOn

	bigRate, bigPer *big.Int
	full            *big.Int // units
}

// The documented bounds of a limit. Limits beyond them are rejected.
const (
	maxLimits = 20
	maxNumber = 1<<53 - 1                       // of a rate and a burst
	minPer    = 1_000_000                       // 1 ms
	maxPer    = 366 * 24 * 3600 * 1_000_000_000 // 366 days
)

// complete sets the derived fields.
func (s *LimitSet) complete() {
	names := map[string]bool{}
	s.minBurst, s.Meters = api.MaxCost, s.ownMeters()
	for i := range s.Limits {
		l := &s.Limits[i]
		l.bigRate, l.bigPer = big.NewInt(l.Rate), big.NewInt(l.Per)
		l.full = new(big.Int).Mul(big.NewInt(l.Burst), l.bigPer)
		if l.Algorithm == wire.Concurrency {
			s.permits = true // a permit counts once, whatever its cost
		} else if s.caps(l) {
			s.minBurst = min(s.minBurst, l.Burst)
		}
		if !l.valid() || names[l.Name] {
			s.rejection = api.InvalidRequest
		}
		names[l.Name] = true
	}
	switch {
	case len(s.Limits) == 0:
		s.rejection = api.UnknownPolicy
	case len(s.Limits) > maxLimits, !slices.ContainsFunc(s.Limits, Limit.decides):
		s.rejection = api.InvalidRequest
	}
}

// IsShadow reports whether the whole policy is in shadow mode.
func (s *LimitSet) IsShadow() bool { return s.shadow }

// lends reports whether a take that waits uses the allowance of a later window.
func (l *Limit) lends() bool { return !l.Shadow && !l.Credits && !l.Overage }

func (l Limit) decides() bool { return !l.Shadow }

// caps reports whether a cost above the burst of l is an error.
func (s *LimitSet) caps(l *Limit) bool { return l.decides() && !l.Credits && s.Action != wire.Deny }

// valid reports whether the numbers are within bounds.
func (l *Limit) valid() bool {
	if (l.Credits || l.Overage) && l.Rate == 0 {
		return l.Burst == 0
	}
	within := l.Burst >= 1 && l.Burst <= maxNumber
	if l.Algorithm == wire.Concurrency {
		return within && l.Rate == 0 && l.Per == 0
	}
	month := l.Algorithm == wire.FixedWindow && l.Per == 0
	return within && l.Algorithm <= wire.FirstUseWindow && l.Rate >= 1 && l.Rate <= maxNumber &&
		(l.Per >= minPer && l.Per <= maxPer || month) && (l.Algorithm == wire.TokenBucket || l.Burst == l.Rate)
}

// Same reports whether both are the same revision of a policy, with the same limits. It compares the meters
// only if s has the rules of format 4.
func (s *LimitSet) Same(o *LimitSet) bool {
	return s.Policy == o.Policy && s.Revision == o.Revision && s.SameLimits(o) &&
		slices.Equal(s.blockForMS, o.blockForMS) && (s.hasOldRules() || slices.EqualFunc(s.Meters, o.Meters, Meter.same))
}

func (s *LimitSet) hasOldRules() bool { return len(s.Limits) == 0 || !s.Limits[0].ledger }

// SameLimits reports whether both have the same limits.
func (s *LimitSet) SameLimits(o *LimitSet) bool {
	same := func(a, b Limit) bool {
		return a.same(&b) && a.Shadow == b.Shadow && a.Credits == b.Credits && a.headroom == b.headroom &&
			a.Overage == b.Overage && a.ofPlan == b.ofPlan
	}
	return s.Pool == o.Pool && s.Action == o.Action && s.keepsLimits == o.keepsLimits && slices.EqualFunc(s.Limits, o.Limits, same)
}

func (l *Limit) same(o *Limit) bool {
	return l.Name == o.Name && l.Algorithm == o.Algorithm && l.Rate == o.Rate && l.Per == o.Per && l.Burst == o.Burst &&
		slices.Equal(l.zone, o.zone) && l.startsOn == o.startsOn && l.keep == o.keep
}

func (s *LimitSet) String() string {
	text := fmt.Sprintf("%s@%d", s.Policy, s.Revision)
	for _, l := range s.Limits {
		text += fmt.Sprintf(" %s=%d/%dns/%d", l.Name, l.Rate, l.Per, l.Burst)
	}
	return text
}

// resolve returns the numbers of a policy document. It leaves out off, because the cluster can override it.
func resolve(p *api.Policy, action string) *LimitSet {
	s := &LimitSet{Policy: p.Name, Revision: p.Revision, Pool: len(p.Pool)}
	switch p.Mode {
	case "leased", "auto":
		s.Mode = wire.ModeLeased
	case "soft":
		s.Mode = wire.ModeSoft
	}
	if action != "" && p.Enforcement != "off" {
		s.Action = map[string]wire.Action{"allow": wire.Allow, "deny": wire.Deny}[action]
		s.Off = s.Action == wire.Allow
	}
	for _, d := range p.BlockFor {
		s.blockForMS = append(s.blockForMS, int64(d)/1e6)
	}
	limits := slices.Concat(p.Limits, p.Pool)
	someDecide := slices.ContainsFunc(limits, func(l api.Limit) bool { return l.Enforcement != "shadow" })
	s.shadow = p.Enforcement == "shadow" || !someDecide // a block from shadow mode counts only there
	for _, l := range limits {
		n := Limit{Name: l.Name, Rate: l.Rate, Per: int64(l.Per), Burst: l.Burst, unit: l.Unit, Credits: l.Credits}
		n.Overage = l.Overage
		n.Shadow = l.Enforcement == "shadow" && someDecide // otherwise, the whole policy is in shadow mode
		_, _ = fmt.Sscanf(l.WarnAt, "%d%%", &n.warnAt)     // it stays 0 if there is none
		_, _ = fmt.Sscanf(l.Headroom, "%d%%", &n.headroom)
		switch l.Algorithm {
		case "fixed_window":
			n.Algorithm, n.Burst, n.zone = wire.FixedWindow, l.Rate, p.ZoneRules
			n.keep = l.Keep
			if l.Per == api.Month {
				n.Per, n.startsOn = 0, int(l.StartsOn)
			}
		case "sliding_window":
			n.Algorithm, n.Burst = wire.SlidingWindow, l.Rate
		case "first_use_window":
			n.Algorithm, n.Burst = wire.FirstUseWindow, l.Rate
		case "concurrency":
			n.Algorithm, n.Burst = wire.Concurrency, l.Max
		}
		s.Limits = append(s.Limits, n)
	}
	s.complete()
	return s
}

// refill adds the tokens of dt nanoseconds.
func (l *Limit) refill(v *big.Int, dt uint64) {
	if dt == 0 || v.Cmp(l.full) >= 0 {
		return
	}
	in := new(big.Int).SetUint64(dt)
	v.Add(v, in.Mul(in, l.bigRate))
	l.cap(v)
}

func (l *Limit) cap(v *big.Int) {
	if v.Cmp(l.full) > 0 {
		v.Set(l.full)
	}
}

// give adds tokens up to the burst.
func (l *Limit) give(v *big.Int, tokens int64) {
	l.charge(v, -tokens)
	l.cap(v)
}

func (l *Limit) charge(v *big.Int, tokens int64) {
	n := big.NewInt(tokens)
	v.Sub(v, n.Mul(n, l.bigPer))
}

// tokens returns the whole tokens in v, rounded down. It is negative for a debt.
func (l *Limit) tokens(v *big.Int) int64 {
	// Div rounds down when the divisor is positive.
	return new(big.Int).Div(v, l.bigPer).Int64()
}

// wait returns the nanoseconds until the bucket has this many tokens, at most 2^64-1.
func (l *Limit) wait(v *big.Int, want int64) uint64 {
	missing := big.NewInt(want)
	missing.Mul(missing, l.bigPer).Sub(missing, v)
	return l.time(missing)
}

// untilFull returns the nanoseconds until the bucket is full.
func (l *Limit) untilFull(v *big.Int) uint64 { return l.time(new(big.Int).Sub(l.full, v)) }

// time returns how long the bucket needs to get this many units, rounded up.
func (l *Limit) time(units *big.Int) uint64 {
	if units.Sign() <= 0 {
		return 0
	}
	units.Add(units, big.NewInt(l.Rate-1)).Quo(units, l.bigRate)
	if !units.IsUint64() {
		return math.MaxUint64
	}
	return units.Uint64()
}

// edit converts a level to new numbers. Used tokens stay used. The fraction of a token is converted to the new
// period, and rounded down.
func (l *Limit) edit(v *big.Int, to *Limit) *big.Int {
	n := new(big.Int).Mul(v, to.bigPer)
	n.Div(n, l.bigPer)
	return n.Add(n, new(big.Int).Mul(big.NewInt(to.Burst-l.Burst), to.bigPer))
}

// millis converts nanoseconds to milliseconds as answers do, rounded up.
func millis(ns uint64) int64 {
	ms := ns / 1e6
	if ns%1e6 != 0 {
		ms++
	}
	return int64(ms)
}
