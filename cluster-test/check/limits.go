package check

import (
	"fmt"
	"math"
	"math/big"
	"slices"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/wire"
)

// The model of the token bucket counts in units of 1/per tokens, so that all values are integers: in dt
// nanoseconds, a bucket gets rate*dt units, and a token has per units.

// limitSet holds the limits of a policy at a revision.
type limitSet struct {
	policy   string
	revision uint64
	limits   []limit
	minBurst int64     // the smallest burst, which is the largest cost that can pass
	refusal  api.Code  // the error for every operation if the limits are invalid
	shadow   bool      // denied takes are allowed anyway
	off      bool      // a take passes, and is not charged
	permits  bool      // there is a concurrency limit, so takes are rejected
	warns    bool      // a limit has warn_at
	pool     int       // how many of the last limits belong to the pool
	maxKeys  int64     // how many keys may have their own buckets; 0 means no limit
	leaseTTL int64     // maximum lifetime of a lease in milliseconds, or 0
	mode     wire.Mode // auto is leased here
}

type limit struct {
	name      string
	algorithm wire.Algorithm
	rate, per int64           // rate tokens every per nanoseconds; per is 0 for a monthly window
	burst     int64           // capacity; a window's rate, or a concurrency limit's slots
	zone      []api.ZoneShift // of a fixed window
	unit      string
	warnAt    uint8 // percent, or 0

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
func (s *limitSet) complete() {
	names := map[string]bool{}
	s.minBurst = api.MaxCost
	for i := range s.limits {
		l := &s.limits[i]
		l.bigRate, l.bigPer = big.NewInt(l.rate), big.NewInt(l.per)
		l.full = new(big.Int).Mul(big.NewInt(l.burst), l.bigPer)
		if l.algorithm == wire.Concurrency {
			s.permits = true // a permit takes one slot, whatever its cost
		} else {
			s.minBurst = min(s.minBurst, l.burst)
		}
		if !l.valid() || names[l.name] {
			s.refusal = api.InvalidRequest
		}
		names[l.name] = true
	}
	switch {
	case len(s.limits) == 0: // "A set with no limits is that of an unknown policy."
		s.refusal = api.UnknownPolicy
	case len(s.limits) > maxLimits:
		s.refusal = api.InvalidRequest
	}
}

// valid reports whether the numbers are within bounds.
func (l *limit) valid() bool {
	within := l.burst >= 1 && l.burst <= maxNumber
	if l.algorithm == wire.Concurrency {
		return within && l.rate == 0 && l.per == 0
	}
	month := l.algorithm == wire.FixedWindow && l.per == 0
	return within && l.algorithm < wire.Concurrency && l.rate >= 1 && l.rate <= maxNumber &&
		(l.per >= minPer && l.per <= maxPer || month) && (l.algorithm == wire.TokenBucket || l.burst == l.rate)
}

// same reports whether both have the same limits.
func (s *limitSet) same(o *limitSet) bool {
	if s.policy != o.policy || s.revision != o.revision || s.pool != o.pool || len(s.limits) != len(o.limits) {
		return false
	}
	for i := range s.limits {
		a, b := &s.limits[i], &o.limits[i]
		if a.name != b.name || a.algorithm != b.algorithm || a.rate != b.rate || a.per != b.per || a.burst != b.burst ||
			!slices.Equal(a.zone, b.zone) {
			return false
		}
	}
	return true
}

func (s *limitSet) String() string {
	text := fmt.Sprintf("%s@%d", s.policy, s.revision)
	for _, l := range s.limits {
		text += fmt.Sprintf(" %s=%d/%dns/%d", l.name, l.rate, l.per, l.burst)
	}
	return text
}

// resolve returns the numbers of a policy document.
func resolve(p *api.Policy) *limitSet {
	s := &limitSet{policy: p.Name, revision: p.Revision, pool: len(p.Pool)} // enforcement is left out, because the cluster can override it
	switch p.Mode {
	case "leased", "auto":
		s.mode = wire.ModeLeased
	case "soft":
		s.mode = wire.ModeSoft
	}
	for _, l := range slices.Concat(p.Limits, p.Pool) {
		n := limit{name: l.Name, rate: l.Rate, per: int64(l.Per), burst: l.Burst}
		switch l.Algorithm {
		case "fixed_window":
			n.algorithm, n.burst, n.zone = wire.FixedWindow, l.Rate, p.ZoneRules
			if l.Per == api.Month {
				n.per = 0
			}
		case "sliding_window":
			n.algorithm, n.burst = wire.SlidingWindow, l.Rate
		case "concurrency":
			n.algorithm, n.burst = wire.Concurrency, l.Max
		}
		s.limits = append(s.limits, n)
	}
	s.complete()
	return s
}

// refill adds the tokens of dt nanoseconds.
func (l *limit) refill(v *big.Int, dt uint64) {
	if dt == 0 || v.Cmp(l.full) >= 0 {
		return
	}
	in := new(big.Int).SetUint64(dt)
	v.Add(v, in.Mul(in, l.bigRate))
	l.cap(v)
}

func (l *limit) cap(v *big.Int) {
	if v.Cmp(l.full) > 0 {
		v.Set(l.full)
	}
}

// give adds tokens up to the burst.
func (l *limit) give(v *big.Int, tokens int64) {
	l.charge(v, -tokens)
	l.cap(v)
}

func (l *limit) charge(v *big.Int, tokens int64) {
	n := big.NewInt(tokens)
	v.Sub(v, n.Mul(n, l.bigPer))
}

// tokens returns the whole tokens in v, rounded down. It is negative for a debt.
func (l *limit) tokens(v *big.Int) int64 {
	// Div rounds down when the divisor is positive.
	return new(big.Int).Div(v, l.bigPer).Int64()
}

// wait returns the nanoseconds until the bucket has this many tokens, at most 2^64-1.
func (l *limit) wait(v *big.Int, want int64) uint64 {
	missing := big.NewInt(want)
	missing.Mul(missing, l.bigPer).Sub(missing, v)
	return l.time(missing)
}

// untilFull returns the nanoseconds until the bucket is full.
func (l *limit) untilFull(v *big.Int) uint64 { return l.time(new(big.Int).Sub(l.full, v)) }

// time returns how long the bucket needs to get this many units, rounded up.
func (l *limit) time(units *big.Int) uint64 {
	if units.Sign() <= 0 {
		return 0
	}
	units.Add(units, big.NewInt(l.rate-1)).Quo(units, l.bigRate)
	if !units.IsUint64() {
		return math.MaxUint64
	}
	return units.Uint64()
}

// edit converts a level to new numbers: "what is consumed, the old burst
// less the tokens, stays consumed. [...] The fraction of a token is rescaled to
// the new period, rounded down."
func (l *limit) edit(v *big.Int, to *limit) *big.Int {
	n := new(big.Int).Mul(v, to.bigPer)
	n.Div(n, l.bigPer)
	return n.Add(n, new(big.Int).Mul(big.NewInt(to.burst-l.burst), to.bigPer))
}

// millis converts nanoseconds to milliseconds as answers do, rounded up.
func millis(ns uint64) int64 {
	ms := ns / 1e6
	if ns%1e6 != 0 {
		ms++
	}
	return int64(ms)
}
