package api

import (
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
	Burst     int64  // the capacity: a bucket's burst, a window's rate, or a concurrency limit's max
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
	MaxKeys     int64       // maximum number of live buckets; 0 means no limit; only in log entries
	Pool        int         // the last Pool entries of Limits are shared by all keys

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

// Clone returns a copy that stays valid after the buffer s was decoded from is reused. The copy shares only
// Zone with s.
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

// Main returns the limit used to report a key's usage: the first one with a unit, or else the first one.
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

// Limits on a time zone's clock changes.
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
		inOrder := i == 0 && z.At() == 0 || i > 0 && z.At() > zone[i-1].At()
		if !inOrder || z.At() > maxZoneAt || z.Offset() < -maxZoneOffset || z.Offset() > maxZoneOffset {
			return fmt.Errorf("invalid clock change %v at index %d", z, i)
		}
	}
	return nil
}
