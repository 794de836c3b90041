package wire

import (
	"encoding/binary"
	"fmt"
	"math"
	"slices"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/wire/codec"
)

// The encoding of a LimitSet:
//
//	uvarint length, policy; uvarint revision
//	uvarint number of limits, at most 64, plus 128 times the flags:
//	        1 shadow, 2 off, 4 has a zone, 8 has modes, 16 has a source,
//	        32 has a maximum number of keys, 64 has a pool, 128 has units,
//	        256 has billing, 512 has blocks, 1024 has meters, 2048 has shares, 4096 has overage
//	limits: each uvarint length, name; u8 algorithm: 0 token bucket, 1 fixed
//	        window, 2 sliding window, 3 concurrency, 4 first-use window; uvarint rate;
//	        uvarint per in nanoseconds, 0 for a month; uvarint burst
//	zone:   uvarint number of clock changes, 1 to 128; each uvarint seconds since
//	        the previous one, 0 for the first; varint offset in seconds
//	modes:  u8 bits 0-3 mode: 0 strict, 1 leased, 2 soft; bits 4-7 on_unavailable:
//	        0 closed, 1 open, 2 local; they can't both be 0. Then in milliseconds,
//	        at most 2^40:
//	        if leased: uvarint lease TTL, from 1
//	        if soft: uvarint sync interval, from 1
//	        if open or local: uvarint on_unavailable_for, 0 for no limit
//	source: u8 what made the decision: 1 a lease, 2 a soft bucket,
//	        3 on_unavailable open, 4 on_unavailable local, 5 an overflow bucket, 6 a cached denial
//	keys:   uvarint maximum number of live buckets, from 1
//	pool:   u8 how many of the last limits belong to the pool, from 1, but not all
//	units:  for each limit: uvarint length, unit; u8 warn_at in percent or 127 for a limit with
//	        credits, plus 128 for a shadow limit. In replies, a limit with overage has 126, or with credits 255,
//	        and a first-use window is a fixed one with 125
//	billing: for each limit: uvarint keep; u8 starts_on
//	blocks: u8 action: 0 none, 1 allow, 2 deny; u8 number of durations, at most 16; each
//	        uvarint milliseconds, 1 to 2^40
//	meters: u8 number of meters, 1 to 32; each uvarint length, name; uvarint per; u8 starts_on;
//	        uvarint keep; uvarint limit; uvarint length, the limit that it follows
//	shares: for each limit, in percent: u8 headroom; 5 u8 warn_at
//	overage: for each limit: u8 1 if it has overage, or else 0
//	end:    uvarint until, from 1; uvarint length, the next set
//
// Only log entries have a zone, a maximum number of keys, billing, blocks, meters, shares, overage or an end, and only replies have
// a source.
const (
	setIsShadow = 1 << iota
	setIsOff
	setHasZone
	setHasModes
	setHasSource
	setHasMaxKeys
	setHasPool
	setHasUnits
	setHasBilling
	setHasBlocks
	setHasMeters
	setHasShares
	setHasOverage
	setHasPlansDay // it has no section
	setKeepsLimits // nor has this
	setHasEnd
	setIsNamed // it has no section
)

// These share a byte with warn_at, which clients ignore. So older ones can decode them.
const (
	limitIsShadow   = 128
	limitHasCredits = 127
	limitHasOverage = 126 // only in replies. A limit with credits, which can't be a shadow limit, has that mark instead
	limitIsFirstUse = 125 // only in replies
)

// MaxBlocks is how many durations block_for may have.
const MaxBlocks = 16

const (
	limitCountBits = 7 // low bits that hold the number of limits; the flags are above them
	maxSetLimits   = 64
	maxSetMillis   = 1 << 40

	setSections = setHasZone | setHasModes | setHasSource | setHasMaxKeys | setHasPool | setHasUnits | setHasBilling |
		setHasBlocks | setHasMeters | setHasShares | setHasOverage | setHasPlansDay | setKeepsLimits | setHasEnd |
		setIsNamed
)

// AppendLimitSet appends the encoding of s.
func AppendLimitSet(dst []byte, s *LimitSet) []byte {
	dst = codec.AppendString(dst, s.Policy)
	dst = binary.AppendUvarint(dst, s.Revision)
	hasModes := s.Mode != ModeStrict || s.OnUnavailable != FailClosed
	hasUnits := slices.ContainsFunc(s.Limits, func(l Limit) bool { return l.Unit != "" || l.marks() != 0 })
	flags := uint64(codec.FlagIf(s.Enforcement == EnforceShadow, setIsShadow) |
		codec.FlagIf(s.Enforcement == EnforceOff, setIsOff) |
		codec.FlagIf(len(s.Zone) > 0, setHasZone) | codec.FlagIf(hasModes, setHasModes) |
		codec.FlagIf(s.Source != FromStore, setHasSource) | codec.FlagIf(s.MaxKeys != 0, setHasMaxKeys) |
		codec.FlagIf(s.PoolLimits != 0, setHasPool) | codec.FlagIf(hasUnits, setHasUnits))
	if s.hasBilling() {
		flags |= setHasBilling
	}
	if s.hasBlocks() {
		flags |= setHasBlocks
	}
	if len(s.Meters) > 0 {
		flags |= setHasMeters
	}
	if s.hasShares() {
		flags |= setHasShares
	}
	if s.hasOverage() {
		flags |= setHasOverage
	}
	if s.HasPlansDay {
		flags |= setHasPlansDay
	}
	if s.KeepsLimits {
		flags |= setKeepsLimits
	}
	if s.Until != 0 {
		flags |= setHasEnd
	}
	if s.IsNamed {
		flags |= setIsNamed
	}
	dst = binary.AppendUvarint(dst, flags<<limitCountBits|uint64(len(s.Limits)))
	for i := range s.Limits {
		l := &s.Limits[i]
		dst = codec.AppendString(dst, l.Name)
		dst = append(dst, byte(l.Algorithm))
		dst = binary.AppendUvarint(dst, uint64(l.Rate))
		dst = binary.AppendUvarint(dst, uint64(l.PerNS))
		dst = binary.AppendUvarint(dst, uint64(l.Burst))
	}
	if flags&setHasZone != 0 {
		dst = appendZone(dst, s.Zone)
	}
	if flags&setHasModes != 0 {
		dst = appendModes(dst, s)
	}
	if flags&setHasSource != 0 {
		dst = append(dst, byte(s.Source))
	}
	if flags&setHasMaxKeys != 0 {
		dst = binary.AppendUvarint(dst, uint64(s.MaxKeys))
	}
	if flags&setHasPool != 0 {
		dst = append(dst, byte(s.PoolLimits))
	}
	if flags&setHasUnits != 0 {
		for _, l := range s.Limits {
			dst = append(codec.AppendString(dst, l.Unit), l.marks())
		}
	}
	if flags&setHasBilling != 0 {
		for _, l := range s.Limits {
			dst = append(binary.AppendUvarint(dst, uint64(l.Keep)), l.StartsOn)
		}
	}
	if flags&setHasBlocks != 0 {
		dst = append(dst, byte(s.Action), byte(len(s.BlockForMS)))
		for _, ms := range s.BlockForMS {
			dst = binary.AppendUvarint(dst, uint64(ms))
		}
	}
	if flags&setHasMeters != 0 {
		dst = appendMeters(dst, s.Meters)
	}
	if flags&setHasShares != 0 {
		for _, l := range s.Limits {
			dst = append(append(dst, l.Headroom, l.WarnAt), l.MoreWarnAt[:]...)
		}
	}
	if flags&setHasOverage != 0 {
		for _, l := range s.Limits {
			dst = append(dst, codec.FlagIf(l.Overage, 1))
		}
	}
	if flags&setHasEnd != 0 {
		dst = codec.AppendString(binary.AppendUvarint(dst, uint64(s.Until)), s.Next)
	}
	return dst
}

// marks returns the byte that holds warn_at.
func (l *Limit) marks() byte {
	switch {
	case l.ReportsOverage && l.Credits:
		return limitHasCredits | limitIsShadow
	case l.ReportsOverage:
		return limitHasOverage
	}
	return l.WarnAt | codec.FlagIf(l.Shadow, limitIsShadow) | codec.FlagIf(l.Credits, limitHasCredits)
}

// AppendReplySet is like [AppendLimitSet] for a set in a reply; see [LimitSet.ForReply] and [Algorithm.ForClients].
func AppendReplySet(dst []byte, s *LimitSet) []byte {
	marked := *s
	for i := range s.Limits {
		if a := s.Limits[i].Algorithm; a == FirstUseWindow {
			marked.Limits = slices.Clone(marked.Limits)
			marked.Limits[i].Algorithm = a.ForClients()
			marked.Limits[i].WarnAt = limitIsFirstUse
		}
	}
	return AppendLimitSet(dst, &marked)
}

// readReplyMarks completes a set that was decoded from a reply.
func (s *LimitSet) readReplyMarks() {
	for i := range s.Limits {
		switch l := &s.Limits[i]; {
		case l.WarnAt == limitHasOverage, l.Credits && l.Shadow:
			l.ReportsOverage, l.WarnAt, l.Shadow = true, 0, false
		case l.WarnAt == limitIsFirstUse:
			l.Algorithm = FirstUseWindow
			l.WarnAt = 0
		}
	}
}

// AppendWithRevision appends an encoded set with another revision, and returns the one that it had. It appends a
// malformed set unchanged.
func AppendWithRevision(dst []byte, encoded string, revision uint64) (_ []byte, old uint64) {
	r := codec.NewReader(codec.Bytes(encoded))
	policy := r.Text()
	if old = r.Uvarint(); r.Err() != nil {
		return append(dst, encoded...), 0
	}
	return append(binary.AppendUvarint(codec.AppendString(dst, policy), revision), r.Rest()...), old
}

func appendModes(dst []byte, s *LimitSet) []byte {
	dst = append(dst, byte(s.Mode)|byte(s.OnUnavailable)<<4)
	switch s.Mode {
	case ModeLeased:
		dst = binary.AppendUvarint(dst, uint64(s.LeaseTTLMS))
	case ModeSoft:
		dst = binary.AppendUvarint(dst, uint64(s.SyncIntervalMS))
	}
	if s.OnUnavailable != FailClosed {
		dst = binary.AppendUvarint(dst, uint64(s.UnavailableForMS))
	}
	return dst
}

// CutLimitSet decodes the set at the start of b, encoded by [AppendLimitSet]. The result shares b's
// memory.
func CutLimitSet(b []byte) (s LimitSet, rest []byte, err error) {
	r := codec.NewReader(b)
	s = readLimitSet(r, nil)
	return s, r.Rest(), r.Err()
}

// readLimitSet stores the limits in spare, if they fit.
func readLimitSet(r *codec.Reader, spare []Limit) (s LimitSet) {
	s.Policy, s.Revision = r.Text(), r.Uvarint()
	n := r.Uvarint()
	flags := n >> limitCountBits
	n %= 1 << limitCountBits
	switch flags &^ setSections {
	case 0:
	case setIsShadow:
		s.Enforcement = EnforceShadow
	case setIsOff:
		s.Enforcement = EnforceOff
	default:
		r.Fail(fmt.Errorf("unknown flags %#x", flags))
	}
	if n > maxSetLimits {
		r.Fail(fmt.Errorf("too many limits: %d", n))
		return s
	}
	if spare == nil || uint64(cap(spare)) < n {
		spare = make([]Limit, n)
	}
	s.Limits, s.HasPlansDay = spare[:n], flags&setHasPlansDay != 0
	s.KeepsLimits = flags&setKeepsLimits != 0
	s.IsNamed = flags&setIsNamed != 0
	for i := range s.Limits {
		s.Limits[i] = Limit{
			Name: r.Text(), Algorithm: Algorithm(r.Byte()),
			Rate: r.Number(0, maxNumber), PerNS: r.Number(0, maxNumber), Burst: r.Number(0, maxNumber),
		}
	}
	if flags&setHasZone != 0 {
		s.Zone = readZone(r)
	}
	if flags&setHasModes != 0 {
		readModes(r, &s)
	}
	if flags&setHasSource != 0 {
		s.Source = Source(r.Byte())
		if s.Source == FromStore || s.Source > FromRemembered {
			r.Fail(codec.ErrMalformed)
		}
	}
	if flags&setHasMaxKeys != 0 {
		s.MaxKeys = r.Number(1, maxNumber)
	}
	if flags&setHasPool != 0 {
		s.PoolLimits = int(r.Byte())
		if s.PoolLimits < 1 || s.PoolLimits >= len(s.Limits) {
			r.Fail(codec.ErrMalformed)
		}
	}
	if flags&setHasUnits != 0 {
		for i := range s.Limits {
			l := &s.Limits[i]
			l.Unit, l.WarnAt = r.Text(), r.Byte()
			l.Shadow, l.WarnAt = l.WarnAt&limitIsShadow != 0, l.WarnAt&^limitIsShadow
			if l.WarnAt == limitHasCredits {
				l.Credits, l.WarnAt = true, 0
			}
		}
	}
	if flags&setHasBilling != 0 {
		for i := range s.Limits {
			s.Limits[i].Keep, s.Limits[i].StartsOn = r.Number(0, api.MaxKeep), uint8(r.Number(0, 31))
		}
	}
	if flags&setHasBlocks != 0 {
		s.Action = Action(r.Number(0, uint64(Deny)))
		for range r.Number(0, MaxBlocks) {
			s.BlockForMS = append(s.BlockForMS, r.Number(1, maxSetMillis))
		}
	}
	if flags&setHasMeters != 0 {
		s.Meters = readMeters(r)
	}
	if flags&setHasShares != 0 {
		for i := range s.Limits {
			l := &s.Limits[i]
			l.Headroom, l.WarnAt = uint8(r.Number(0, 100)), uint8(r.Number(0, 100))
			copy(l.MoreWarnAt[:], r.Bytes(MaxWarnAt-1))
		}
	}
	if flags&setHasOverage != 0 {
		for i := range s.Limits {
			s.Limits[i].Overage = r.Number(0, 1) == 1
		}
	}
	if flags&setHasEnd != 0 {
		s.Until, s.Next = r.Number(1, math.MaxInt64), r.Text()
	}
	return s
}

func readModes(r *codec.Reader, s *LimitSet) {
	b := r.Byte()
	s.Mode = Mode(b & 0x0f)
	s.OnUnavailable = Fallback(b >> 4)
	if s.Mode > ModeSoft || s.OnUnavailable > FailLocal || s.Mode == ModeStrict && s.OnUnavailable == FailClosed {
		r.Fail(fmt.Errorf("invalid mode %d with on_unavailable %d", s.Mode, s.OnUnavailable))
	}
	switch s.Mode {
	case ModeLeased:
		s.LeaseTTLMS = r.Number(1, maxSetMillis)
	case ModeSoft:
		s.SyncIntervalMS = r.Number(1, maxSetMillis)
	}
	if s.OnUnavailable != FailClosed {
		s.UnavailableForMS = r.Number(0, maxSetMillis)
	}
}

// ProblemPolicies decodes the policies of a problem, a sequence of sets encoded by [AppendReplySet]. A set without
// limits means that the policy does not exist. ProblemPolicies stops at the first malformed set. The sets share p's
// memory.
func ProblemPolicies(p *api.Problem) (sets []LimitSet) {
	for rest := p.Policies; len(rest) > 0; {
		set, after, err := CutLimitSet(rest)
		if err != nil {
			break
		}
		set.readReplyMarks()
		sets = append(sets, set)
		rest = after
	}
	return sets
}

// Limits on a time zone's clock changes.
const (
	MaxZoneShifts = 128
	maxZoneAt     = 1 << 33       // the year 2242, which still fits into 64 bits as nanoseconds
	maxZoneOffset = 4 * 24 * 3600 // enough to count windows from 1970-01-01 instead of a Monday
)

// CheckZone returns an error if a list of clock changes is invalid.
func CheckZone(zone []api.ZoneShift) error {
	if len(zone) > MaxZoneShifts {
		return fmt.Errorf("too many clock changes: %d; the maximum is %d", len(zone), MaxZoneShifts)
	}
	for i, z := range zone {
		inOrder := i == 0 && z.At() == 0 || i > 0 && z.At() > zone[i-1].At()
		if !inOrder || z.At() > maxZoneAt || z.Offset() < -maxZoneOffset || z.Offset() > maxZoneOffset {
			return fmt.Errorf("invalid clock change %v at index %d", z, i)
		}
	}
	return nil
}

func appendZone(dst []byte, zone []api.ZoneShift) []byte {
	dst = binary.AppendUvarint(dst, uint64(len(zone)))
	before := int64(0)
	for _, z := range zone {
		dst = binary.AppendUvarint(dst, uint64(z.At()-before))
		dst = binary.AppendVarint(dst, z.Offset())
		before = z.At()
	}
	return dst
}

func readZone(r *codec.Reader) []api.ZoneShift {
	zone := make([]api.ZoneShift, r.Number(1, MaxZoneShifts))
	at := int64(0)
	for i := range zone {
		at += r.Number(0, maxNumber)
		zone[i] = api.ZoneShift{at, r.Varint()}
	}
	if err := CheckZone(zone); err != nil {
		r.Fail(err)
	}
	return zone
}
