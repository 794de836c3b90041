package bucket

import (
	"bytes"
	"errors"
	"fmt"
	"slices"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/algorithm"
	"github.com/rlstore/rlstore/fsm/calendar"
	"github.com/rlstore/rlstore/fsm/internal/table"
	"github.com/rlstore/rlstore/fsm/meter"
	"github.com/rlstore/rlstore/internal/wire"
	"github.com/rlstore/rlstore/internal/wire/formats"
)

// DecodeSet decodes what wire.AppendLimitSet wrote, and gives it the rules of a format. It copies encoded.
func DecodeSet(encoded string, format uint8) (*Set, error) {
	own := []byte(encoded)
	source, rest, err := wire.CutLimitSet(own)
	if err != nil {
		return nil, err
	}
	if len(rest) != 0 || !bytes.Equal(wire.AppendLimitSet(nil, &source), own) {
		return nil, errors.New("it is not encoded in the canonical form")
	}
	if needed := source.Format(); formats.Overage.In(needed) && formats.OfSets(needed) > format {
		return nil, fmt.Errorf("it needs format %d", needed)
	}
	s := &Set{
		Format:      formats.OfSets(format),
		Needs:       source.Format(),
		Encoded:     own,
		OwnRevision: source.Revision,
		Problem:     checkSet(&source, format),
		Policy:      source.Policy,
		Keyspace:    source.Policy,
		NameHash:    table.HashOfPolicy(source.Policy),
		KeyLimits:   len(source.Limits) - source.PoolLimits,
		LimitsHash:  api.Hash(string(wire.AppendLimitSet(nil, &wire.LimitSet{Limits: source.Limits}))),
		ZoneShifts:  len(source.Zone),
		CreditLimit: source.CreditLimit(),
		headroom:    headroomOf(&source),
		Shadow:      source.Enforcement == wire.EnforceShadow,
		Off:         source.Enforcement == wire.EnforceOff,
		Acts:        source.Action != wire.NoAction,
		HidesPlan:   source.Action != wire.NoAction && !source.KeepsLimits,
		Denies:      source.Action == wire.Deny,
		IsNamed:     source.IsNamed,
		MaxKeys:     source.MaxKeys,
		LeaseTTLMS:  source.LeaseTTLMS,
		FromMemory:  source.Mode != wire.ModeStrict,
		BlockForMS:  source.BlockForMS,
		Warnings:    warningsOf(&source),
	}
	if source.PoolLimits > 0 {
		s.Pooled = true
		s.slot = source.Slot("")
		s.Keyspace += PoolMark
	}
	s.HasTurns = formats.Turns.In(format) && !s.FromMemory && !s.Off
	zone := calendar.NewZone(source.Zone)
	s.addLimits(source.Limits, zone)
	for i := range s.KeyLimits {
		s.Limits[i].IsOfPlan = source.HasPlansDay
	}
	if formats.Ledger.In(format) {
		s.addMeters(source.AllMeters(), zone)
	}
	if formats.Postings.In(format) && s.Problem == nil {
		s.addBilling(source.Limits, zone)
	}
	if source.Until != 0 {
		if s.Next, err = decodeNext(s, source.Next, format); err != nil {
			return nil, err
		}
		s.Until = source.Until
	}
	s.IsPlain = s.isPlain()
	return s, nil
}

// decodeNext decodes the set that follows s, which must fit the same buckets.
func decodeNext(s *Set, encoded string, format uint8) (*Set, error) {
	if source, _, err := wire.CutLimitSet([]byte(encoded)); err != nil || source.Until != 0 || source.Revision != 0 {
		return nil, errors.New("the set that follows it is malformed")
	}
	next, err := DecodeSet(encoded, format)
	if err == nil && (next.Problem != nil || next.Keyspace != s.Keyspace) {
		err = errors.New("the set that follows it is invalid, or for other buckets")
	}
	return next, err
}

func (s *Set) addLimits(limits []wire.Limit, zone *calendar.Zone) {
	s.minBurst, s.poolBurst = api.MaxCost, api.MaxCost
	for i, source := range limits {
		l := algorithm.New(source, zone, s.Format)
		s.Names = append(s.Names, source.Name)
		s.Limits = append(s.Limits, l)
		s.LevelWords += l.Words()
		if l.IsLong() {
			s.LongWindows++
		}
		switch {
		case l.CountsPermits():
			s.NeedsPermit = true
		case !source.Shadow:
			s.HasTokens = true
		}
		if source.Shadow {
			s.ShadowLimits |= 1 << i
		}
		if source.IsClosed() && formats.ClosedLimits.In(s.Format) {
			s.Closed |= 1 << i
		}
		if source.Shadow || source.Credits || source.Overage || s.Closed.Has(i) || s.Denies { // no cost is too high
			continue
		}
		if !l.CountsPermits() {
			s.minBurst = min(s.minBurst, source.Burst)
		}
		if i >= s.KeyLimits {
			s.poolBurst = min(s.poolBurst, source.Burst)
		}
	}
}

func (s *Set) addMeters(meters []wire.Meter, zone *calendar.Zone) {
	for _, m := range meters {
		s.Meters = append(s.Meters, meter.New(m, s.IndexOf(m.Follows), zone, s.Format))
	}
	s.WindowStep = wire.WindowStep(meters)
}

// addBilling finds the billed limits. A limit with credits always is one.
func (s *Set) addBilling(limits []wire.Limit, zone *calendar.Zone) {
	if i := s.CreditLimit; i >= 0 && s.MeterOf(i) == nil && !s.HasMeter(s.Names[i]) {
		s.Meters = append(s.Meters, meter.Brief(&limits[i], i, zone, s.Format))
	}
	for j := range s.Meters {
		mt := &s.Meters[j]
		i := mt.LimitIndex
		if i < 0 || i >= s.KeyLimits || s.Limits[i].CountsPermits() {
			continue
		}
		s.Billed |= 1 << i
		mt.HasCredits = i == s.CreditLimit
		if l := limits[i]; l.Algorithm.Traits().Calendar && l.PerNS != mt.PerNS {
			l.Name = "\x00" + l.Name // no real meter has such a name
			mt.Allowances, s.HasOwnWindows = new(meter.Brief(&l, i, zone, s.Format)), true
		}
		if limits[i].Overage {
			s.Overage |= 1 << i
		}
	}
}

func warningsOf(set *wire.LimitSet) (list []Warning) {
	for i, l := range set.Limits {
		if l.WarnAt == 0 || l.Algorithm.Traits().Permits {
			continue
		}
		percents := append([]uint8{l.WarnAt}, l.MoreWarnAt[:]...)
		percents = slices.DeleteFunc(percents, func(p uint8) bool { return p == 0 })
		list = append(list, Warning{i, percents, l.Unit})
	}
	return list
}

// isPlain reports whether the short cut of package decide may be used for s. A new feature of sets must appear here.
func (s *Set) isPlain() bool {
	if s.Problem != nil || !s.IsShared() || s.Next != nil {
		return false
	}
	isOneTokenBucket := len(s.Limits) == 1 && s.Limits[0].Algorithm.Traits().Refills
	onlyLimits := s.Enforced() && !s.Acts && s.headroom == nil
	needsNoLedger := s.Meters == nil && s.Warnings == nil && s.BlockForMS == nil
	return isOneTokenBucket && onlyLimits && needsNoLedger
}

// checkSet returns the error that every operation gets if the set is invalid.
func checkSet(set *wire.LimitSet, format uint8) *api.Problem {
	switch n := len(set.Limits); {
	case n == 0:
		return api.NewProblem(api.UnknownPolicy, "there is no policy %.140q", set.Policy)
	case n > MaxLimits:
		return Invalidf("policy %q has %d limits, but may have only %d", set.Policy, n, MaxLimits)
	}
	if !slices.ContainsFunc(set.Limits, func(l wire.Limit) bool { return !l.Shadow }) {
		return Invalidf("policy %q has only shadow limits", set.Policy)
	}
	for _, m := range set.Meters {
		if !algorithm.InBounds(wire.Limit{Algorithm: wire.FixedWindow, Rate: 1, Burst: 1, PerNS: m.PerNS}) {
			return Invalidf("policy %q keeps the usage of %q for %d ns", set.Policy, m.Name, m.PerNS)
		}
	}
	for i, l := range set.Limits {
		if l.IsClosed() && formats.ClosedLimits.In(format) {
			l.Rate, l.Burst = 1, 1
		}
		switch {
		case l.Algorithm.Traits().Name == "":
			return Invalidf("limit %q of policy %q has the unknown algorithm %d", l.Name, set.Policy, l.Algorithm)
		case !algorithm.InBounds(l):
			return Invalidf("limit %q of policy %q is out of bounds: rate %d per %d ns, burst %d",
				l.Name, set.Policy, l.Rate, l.PerNS, l.Burst)
		case slices.ContainsFunc(set.Limits[:i], func(other wire.Limit) bool { return other.Name == l.Name }):
			return Invalidf("policy %q has two limits named %q", set.Policy, l.Name)
		}
	}
	return nil
}
