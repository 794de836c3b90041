package api

import (
	"encoding/binary"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"
)

// Values of [LimitInfo.Algorithm].
const (
	TokenBucket   uint8 = 0
	FixedWindow   uint8 = 1
	SlidingWindow uint8 = 2
	Concurrency   uint8 = 3
)

// Values of [SetInfo.Enforcement].
const (
	Enforce uint8 = 0
	Shadow  uint8 = 1 // tokens are counted, but no take is denied
	Off     uint8 = 2 // all takes are allowed, and nothing is counted
)

// Values of [SetInfo.Mode]. With mode auto, each key is either strict or leased.
const (
	Strict uint8 = 0 // the log decides every take
	Leased uint8 = 1 // tokens are charged first, then spent from memory
	Soft   uint8 = 2 // tokens are spent from memory first, then charged
)

// Values of [SetInfo.Unavailable]: what happens to takes while the store is unavailable.
const (
	FailClosed uint8 = 0 // they fail
	FailOpen   uint8 = 1 // they are allowed
	FailLocal  uint8 = 2 // a local bucket decides
)

// Values of [SetInfo.Source].
const (
	FromStore uint8 = 0
	FromLease uint8 = 1
	FromSoft  uint8 = 2
	FromOpen  uint8 = 3 // the store was unavailable, and on_unavailable is open
	FromLocal uint8 = 4 // the store was unavailable, and on_unavailable is local

	FromOverflow uint8 = 5 // the store, from a bucket that many keys share
)

var (
	modeNames   = [...]string{"strict", "leased", "soft"}
	sourceNames = [...]string{SourceStore, SourceLease, SourceSoft, SourceOpen, SourceLocal, SourceOverflow}
)

// Values of [State.Source]: what made the decision.
const (
	SourceStore = "store"
	SourceLease = "lease"
	SourceSoft  = "soft"
	SourceOpen  = "open"
	SourceLocal = "local"
	SourceOff   = "off" // enforcement is off

	SourceOverflow = "overflow" // the store, from a bucket that many keys share, because there was no room for a new one
)

// LimitInfo is a limit as plain numbers.
type LimitInfo struct {
	Name      string
	Algorithm uint8
	Rate      int64  // tokens per Per; 0 for a concurrency limit
	Per       int64  // nanoseconds; 0 for a month and for a concurrency limit
	Burst     int64  // most tokens at once; for a window its rate, for a concurrency limit its max
	Unit      string // what its tokens stand for; may be ""
	WarnAt    uint8  // percent; 0 means never
}

// Window returns how long a window lasts, or how long an empty token bucket takes to fill. A
// calendar month counts as 31 days. A concurrency limit has no window: the result is 0.
func (l *LimitInfo) Window() time.Duration {
	switch {
	case l.Algorithm == FixedWindow && l.Per == 0:
		return 31 * 24 * time.Hour
	case l.Algorithm != TokenBucket:
		return time.Duration(l.Per)
	}
	return time.Duration(min(InflowTime(uint64(l.Rate), uint64(l.Per), uint64(l.Burst), 0), math.MaxInt64))
}

// SetInfo is a policy as plain numbers.
type SetInfo struct {
	Policy      string
	Revision    uint64
	Limits      []LimitInfo
	Enforcement uint8
	Zone        []ZoneShift // time zone of fixed windows; nil means UTC
	MaxKeys     int64       // the most live buckets; 0 means no limit; only in log entries
	Pool        int         // how many of Limits, the last ones, are for all keys together

	Mode        uint8
	Unavailable uint8

	// In milliseconds.
	LeaseTTL       int64 // only with Leased
	SyncInterval   int64 // only with Soft
	UnavailableFor int64 // only with FailOpen and FailLocal; 0 means no limit

	Source uint8 // what made the decision; only in replies
}

// Slot returns the slot of a key. If the policy has a pool, all its keys are in the same one.
func (s *SetInfo) Slot(key string) uint16 {
	if s.Pool == 0 {
		return Slot(key)
	}
	policy, _ := CutAnonymous(s.Policy)
	return Slot(policy)
}

// Clone returns a copy for use after the buffer that s was decoded from is reused. It shares only
// the zone with s.
func (s *SetInfo) Clone() *SetInfo {
	c := *s
	c.Policy, c.Limits = strings.Clone(s.Policy), slices.Clone(s.Limits)
	for i := range c.Limits {
		l := &c.Limits[i]
		l.Name, l.Unit = strings.Clone(l.Name), strings.Clone(l.Unit)
	}
	return &c
}

// SmallestBurst returns the index of the limit with the smallest burst. Takes with a higher cost can
// never be allowed. It ignores concurrency limits, where cost doesn't matter, and returns -1 if
// there are no others.
func (s *SetInfo) SmallestBurst() (limit int) {
	limit = -1
	for i := range s.Limits {
		if l := &s.Limits[i]; l.Algorithm != Concurrency && (limit < 0 || l.Burst < s.Limits[limit].Burst) {
			limit = i
		}
	}
	return limit
}

// Main returns the limit that stands for a key's usage: the first one with a unit, or else the first one.
func (s *SetInfo) Main() *LimitInfo {
	return &s.Limits[max(0, slices.IndexFunc(s.Limits, func(l LimitInfo) bool { return l.Unit != "" }))]
}

// ModeName returns the value of [State.Mode].
func (s *SetInfo) ModeName() string { return modeNames[s.Mode] }

// SourceName returns the value of [State.Source].
func (s *SetInfo) SourceName() string {
	if s.Enforcement == Off {
		return SourceOff
	}
	return sourceNames[s.Source]
}

// ZoneShift is a clock change of a time zone: its Unix time in seconds, and the new offset in
// seconds east of UTC. In a list, the first one has time 0 but also applies to earlier times, and
// the last one applies forever.
type ZoneShift [2]int64

// At returns the Unix time of the clock change in seconds.
func (z ZoneShift) At() int64 { return z[0] }

// Offset returns the new offset in seconds east of UTC.
func (z ZoneShift) Offset() int64 { return z[1] }

// Maximum values of clock changes.
const (
	MaxZoneShifts = 128
	maxZoneAt     = 1 << 33       // the year 2242, which still fits into 64 bits as nanoseconds
	maxZoneOffset = 4 * 24 * 3600 // enough to count windows from 1970-01-01 instead of a Monday
)

// CheckZone returns an error if a list of clock changes is invalid.
func CheckZone(zone []ZoneShift) error {
	if len(zone) > MaxZoneShifts {
		return fmt.Errorf("too many clock changes: %d; the maximum is %d", len(zone), MaxZoneShifts)
	}
	for i, z := range zone {
		if i == 0 && z.At() != 0 || i > 0 && (z.At() <= zone[i-1].At() || z.At() > maxZoneAt) ||
			z.Offset() < -maxZoneOffset || z.Offset() > maxZoneOffset {
			return fmt.Errorf("invalid clock change %v at index %d", z, i)
		}
	}
	return nil
}

// The encoding of a SetInfo:
//
//	uvarint length, policy; uvarint revision
//	uvarint number of limits, at most 64, plus 128 times the flags:
//	        1 shadow, 2 off, 4 has a zone, 8 has modes, 16 has a source,
//	        32 has a maximum number of keys, 64 has a pool, 128 has units
//	limits: each uvarint length, name; u8 algorithm: 0 token bucket, 1 fixed
//	        window, 2 sliding window, 3 concurrency; uvarint rate;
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
//	        3 on_unavailable open, 4 on_unavailable local, 5 an overflow bucket
//	keys:   uvarint the most live buckets, from 1
//	pool:   u8 how many of the last limits belong to the pool, from 1, but not all
//	units:  for each limit: uvarint length, unit; u8 warn_at in percent
//
// Only log entries have a zone or a maximum number of keys, and only replies have a source.
const (
	maxSetLimits = 64

	setCount  = 1<<7 - 1
	setShadow = 1 << 7
	setOff    = 1 << 8
	setZone   = 1 << 9
	setModes  = 1 << 10
	setSource = 1 << 11
	setKeys   = 1 << 12
	setPool   = 1 << 13
	setUnits  = 1 << 14

	maxSetMillis = 1 << 40
)

// AppendSetInfo appends the encoding of s.
func AppendSetInfo(dst []byte, s *SetInfo) []byte {
	dst = AppendString(dst, s.Policy)
	dst = binary.AppendUvarint(dst, s.Revision)
	n := uint64(len(s.Limits))
	switch s.Enforcement {
	case Shadow:
		n |= setShadow
	case Off:
		n |= setOff
	}
	if len(s.Zone) > 0 {
		n |= setZone
	}
	if s.Mode != Strict || s.Unavailable != FailClosed {
		n |= setModes
	}
	if s.Source != FromStore {
		n |= setSource
	}
	if s.MaxKeys != 0 {
		n |= setKeys
	}
	if s.Pool != 0 {
		n |= setPool
	}
	if slices.ContainsFunc(s.Limits, func(l LimitInfo) bool { return l.Unit != "" || l.WarnAt != 0 }) {
		n |= setUnits
	}
	dst = binary.AppendUvarint(dst, n)
	for i := range s.Limits {
		l := &s.Limits[i]
		dst = AppendString(dst, l.Name)
		dst = append(dst, l.Algorithm)
		dst = binary.AppendUvarint(dst, uint64(l.Rate))
		dst = binary.AppendUvarint(dst, uint64(l.Per))
		dst = binary.AppendUvarint(dst, uint64(l.Burst))
	}
	if len(s.Zone) > 0 {
		dst = appendZone(dst, s.Zone)
	}
	if n&setModes != 0 {
		dst = appendModes(dst, s)
	}
	if n&setSource != 0 {
		dst = append(dst, s.Source)
	}
	if n&setKeys != 0 {
		dst = binary.AppendUvarint(dst, uint64(s.MaxKeys))
	}
	if n&setPool != 0 {
		dst = append(dst, byte(s.Pool))
	}
	if n&setUnits != 0 {
		for _, l := range s.Limits {
			dst = append(AppendString(dst, l.Unit), l.WarnAt)
		}
	}
	return dst
}

func appendModes(dst []byte, s *SetInfo) []byte {
	dst = append(dst, s.Mode|s.Unavailable<<4)
	switch s.Mode {
	case Leased:
		dst = binary.AppendUvarint(dst, uint64(s.LeaseTTL))
	case Soft:
		dst = binary.AppendUvarint(dst, uint64(s.SyncInterval))
	}
	if s.Unavailable != FailClosed {
		dst = binary.AppendUvarint(dst, uint64(s.UnavailableFor))
	}
	return dst
}

func appendZone(dst []byte, zone []ZoneShift) []byte {
	dst = binary.AppendUvarint(dst, uint64(len(zone)))
	before := int64(0)
	for _, z := range zone {
		dst = binary.AppendUvarint(dst, uint64(z.At()-before))
		dst = binary.AppendVarint(dst, z.Offset())
		before = z.At()
	}
	return dst
}

// CutSetInfo decodes the set at the start of b, encoded by [AppendSetInfo]. The result shares b's
// memory.
func CutSetInfo(b []byte) (s SetInfo, rest []byte, err error) {
	r := reader{b: b}
	s = r.setInfo()
	return s, r.b, r.err
}

func (r *reader) setInfo() (s SetInfo) {
	s.Policy, s.Revision = r.string(), r.uvarint()
	n := r.uvarint()
	flags := n &^ setCount
	switch flags &^ (setZone | setModes | setSource | setKeys | setPool | setUnits) {
	case 0:
	case setShadow:
		s.Enforcement = Shadow
	case setOff:
		s.Enforcement = Off
	default:
		r.fail(fmt.Errorf("unknown flags %#x", flags))
	}
	if n &= setCount; n > maxSetLimits {
		r.fail(fmt.Errorf("too many limits: %d", n))
		return s
	}
	s.Limits = make([]LimitInfo, n)
	for i := range s.Limits {
		s.Limits[i] = LimitInfo{
			Name: r.string(), Algorithm: r.byte(),
			Rate: r.number(0, maxNumber), Per: r.number(0, maxNumber), Burst: r.number(0, maxNumber),
		}
	}
	if flags&setZone != 0 {
		s.Zone = r.zone()
	}
	if flags&setModes != 0 {
		r.modes(&s)
	}
	if flags&setSource != 0 {
		s.Source = r.byte()
		if s.Source == FromStore || s.Source > FromOverflow {
			r.fail(errShort)
		}
	}
	if flags&setKeys != 0 {
		s.MaxKeys = r.number(1, maxNumber)
	}
	if flags&setPool != 0 {
		s.Pool = int(r.byte())
		if s.Pool < 1 || s.Pool >= len(s.Limits) {
			r.fail(errShort)
		}
	}
	if flags&setUnits != 0 {
		for i := range s.Limits {
			s.Limits[i].Unit, s.Limits[i].WarnAt = r.string(), r.byte()
		}
	}
	return s
}

func (r *reader) modes(s *SetInfo) {
	b := r.byte()
	s.Mode, s.Unavailable = b&0x0f, b>>4
	if s.Mode > Soft || s.Unavailable > FailLocal || s.Mode == Strict && s.Unavailable == FailClosed {
		r.fail(fmt.Errorf("invalid mode %d with on_unavailable %d", s.Mode, s.Unavailable))
	}
	switch s.Mode {
	case Leased:
		s.LeaseTTL = r.number(1, maxSetMillis)
	case Soft:
		s.SyncInterval = r.number(1, maxSetMillis)
	}
	if s.Unavailable != FailClosed {
		s.UnavailableFor = r.number(0, maxSetMillis)
	}
}

func (r *reader) zone() []ZoneShift {
	zone := make([]ZoneShift, r.number(1, MaxZoneShifts))
	at := int64(0)
	for i := range zone {
		at += r.number(0, maxZoneAt)
		offset, n := binary.Varint(r.b)
		if n <= 0 {
			r.fail(errShort)
			return nil
		}
		r.b = r.b[n:]
		zone[i] = ZoneShift{at, offset}
	}
	if err := CheckZone(zone); err != nil {
		r.fail(err)
	}
	return zone
}
