package wire

import (
	"math"
	"slices"
	"strings"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/wire/formats"
	"github.com/rlstore/rlstore/internal/wire/tokenmath"
)

// Enforcement says whether a policy denies takes.
type Enforcement uint8

// The values of [Enforcement].
const (
	EnforceFully  Enforcement = 0
	EnforceShadow Enforcement = 1 // tokens are counted, but no take is denied
	EnforceOff    Enforcement = 2 // all takes are allowed, and nothing is counted
)

// Mode says who decides takes. With mode auto, each key is either strict or leased.
type Mode uint8

// The values of [Mode].
const (
	ModeStrict Mode = 0 // the log decides every take
	ModeLeased Mode = 1 // tokens are charged first, then spent from memory
	ModeSoft   Mode = 2 // tokens are spent from memory first, then charged
)

// Fallback says what happens to takes while the cluster is unavailable.
type Fallback uint8

// The values of [Fallback].
const (
	FailClosed Fallback = 0 // they fail
	FailOpen   Fallback = 1 // they are allowed
	FailLocal  Fallback = 2 // a local bucket decides
)

// Source says what made a decision.
type Source uint8

// The values of [Source].
const (
	FromStore Source = 0
	FromLease Source = 1
	FromSoft  Source = 2
	FromOpen  Source = 3 // the cluster was unavailable, and on_unavailable is open
	FromLocal Source = 4 // the cluster was unavailable, and on_unavailable is local

	FromOverflow Source = 5 // the cluster, from a bucket that many keys share

	// FromRemembered is a denial that a process has cached. Released clients would reject it, so it is never sent
	// in the binary form.
	FromRemembered Source = 6

	// fromAllow marks a set with EnforceOff that comes from an override with the action allow. Such a set has no
	// leases, and released clients would reject a new number.
	fromAllow = FromLease
)

// Action is what an override does instead of having limits. Its set has the limits of the policy.
type Action uint8

// The values of [Action].
const (
	NoAction Action = 0
	Allow    Action = 1 // only with EnforceOff
	Deny     Action = 2
)

var (
	modeNames   = [...]string{api.ModeStrict, api.ModeLeased, api.ModeSoft}
	sourceNames = [...]string{
		api.SourceStore, api.SourceLease, api.SourceSoft, api.SourceOpen, api.SourceLocal, api.SourceOverflow,
		api.SourceRemembered,
	}
)

// String returns the value of [api.State.Source].
func (s Source) String() string { return sourceNames[s] }

// Limit is a limit as plain numbers.
type Limit struct {
	Name      string
	Algorithm Algorithm
	Rate      int64  // tokens per period; 0 for a concurrency limit
	PerNS     int64  // 0 for a month and for a concurrency limit
	Burst     int64  // the capacity: a bucket's burst, a window's rate, or a concurrency limit's max
	Unit      string // what its tokens stand for; may be ""
	WarnAt    uint8  // percent; 0 means never
	Shadow    bool   // it never denies; at least one limit of a set is not a shadow limit

	// Only for a fixed window, and not in replies.
	StartsOn uint8 // the day on which a monthly window starts; 0 means 1
	Keep     int64 // for how many finished windows each key's usage is kept

	// These need format 4. Only Credits is in replies.
	Credits    bool                 // only for one fixed window of a key; its Rate and Burst may be 0
	Headroom   uint8                // percent
	MoreWarnAt [MaxWarnAt - 1]uint8 // the thresholds above WarnAt, in ascending order, and then zeros

	Overage bool `json:",omitempty"` // it denies nothing; only for a fixed window whose usage is kept. It needs format 5, and is not in replies

	ReportsOverage bool `json:",omitempty"` // how replies say that it has Overage; see [limitHasOverage]
}

// MaxWarnAt is how many thresholds a limit may have.
const MaxWarnAt = 5

// Share returns some percent of the limit's capacity, rounded up.
func (l *Limit) Share(percent uint8) int64 { return (l.Burst*int64(percent) + 99) / 100 }

// IsClosed reports whether the limit denies every cost above 0. Only a plan can make one so.
func (l *Limit) IsClosed() bool {
	return l.Algorithm == FixedWindow && l.Rate == 0 && l.Burst == 0 && !l.Credits && !l.Overage
}

// CapsCost reports whether a cost above the limit's burst can never be allowed.
func (l *Limit) CapsCost() bool {
	canExceed := l.Shadow || l.Credits || l.Overage
	return !canExceed && l.Burst > 0 && !l.Algorithm.Traits().Permits
}

// Window returns how long a window lasts, or how long an empty token bucket takes to fill. A
// calendar month counts as 31 days. A concurrency limit has no window: the result is 0.
func (l *Limit) Window() time.Duration {
	switch t := l.Algorithm.Traits(); {
	case t.Calendar && l.PerNS == 0:
		return 31 * 24 * time.Hour
	case !t.Refills:
		return time.Duration(l.PerNS)
	}
	return time.Duration(min(tokenmath.InflowTime(uint64(l.Rate), uint64(l.PerNS), uint64(l.Burst), 0), math.MaxInt64))
}

// LimitSet holds the rules for deciding an operation, as plain numbers: the limits of the policy or of the key's
// override, plus the policy's settings. The code calls it a set.
type LimitSet struct {
	Policy      string
	Revision    uint64
	Limits      []Limit
	Enforcement Enforcement
	Zone        []api.ZoneShift // time zone of fixed windows; nil means UTC
	MaxKeys     int64           // maximum number of live buckets; 0 means no limit; only in log entries
	PoolLimits  int             // the last PoolLimits entries of Limits are shared by all keys

	Mode          Mode
	OnUnavailable Fallback

	LeaseTTLMS       int64 // only with ModeLeased
	SyncIntervalMS   int64 // only with ModeSoft
	UnavailableForMS int64 // only with FailOpen and FailLocal; 0 means no limit

	// These are not in replies.
	BlockForMS []int64 // see [api.Policy.BlockFor]
	Action     Action  // of the key's override
	Meters     []Meter // nil unless they differ from OwnMeters; see AllMeters

	// HasPlansDay says that a plan, rather than a trial, has chosen the day on which the months start. If it moves that
	// to today, or from format 12 on to one of the last three days, a new period begins with its whole allowance. It
	// needs format 5, and is not in replies.
	HasPlansDay bool `json:",omitempty"`

	// KeepsLimits says that the action is a ban or has a ttl, so the limits are still the key's. It needs format 5, and is not in replies.
	KeepsLimits bool `json:",omitempty"`

	// IsNamed says that an operator has given exactly this key its limits or its plan, so nobody has invented it. It
	// needs format 9, and is not in replies.
	IsNamed bool `json:",omitempty"`

	// From the time of day Until on, the key has the set Next instead: its encoding, with the revision 0. So a plan that ends with a
	// window gives nothing of the next one. They need format 6, and are not in replies.
	Until int64  `json:",omitempty"`
	Next  string `json:",omitempty"`

	Source Source // what made the decision; only in replies
}

// Fallback returns what happens to takes in an outage, and for how many milliseconds; 0 means no limit. Limits in
// shadow mode deny nothing, so they fail open whatever OnUnavailable says.
func (s *LimitSet) Fallback() (rule Fallback, forMS int64) {
	if s.Enforcement == EnforceShadow {
		return FailOpen, 0
	}
	return s.OnUnavailable, s.UnavailableForMS
}

// FallsBackTo reports whether [LimitSet.Fallback] returns rule.
func (s *LimitSet) FallsBackTo(rule Fallback) bool {
	own, _ := s.Fallback()
	return own == rule
}

// Format returns the oldest format whose replicas understand s. Each field or value that a later format adds must
// raise it, because nodes keep a set out of the log until the cluster uses its format.
func (s *LimitSet) Format() (format uint8) {
	for i := range s.Limits {
		format = max(format, s.Limits[i].Algorithm.Traits().Format)
	}
	needs := func(rule formats.Rule, used bool) {
		if used {
			format = max(format, rule.Since())
		}
	}
	needs(formats.Usage, s.hasBilling())
	needs(formats.Blocks, s.hasBlocks())
	needs(formats.ShadowLimits, slices.ContainsFunc(s.Limits, func(l Limit) bool { return l.Shadow }))
	needs(formats.ExtendedSets, s.Meters != nil || s.hasShares() || s.CreditLimit() >= 0)
	needs(formats.Overage, s.hasOverage())
	needs(formats.BillingDays, s.HasPlansDay)
	needs(formats.Layers, s.KeepsLimits)
	needs(formats.Until, s.Until != 0)
	needs(formats.NamedKeys, s.IsNamed)
	return format
}

func (s *LimitSet) hasOverage() bool {
	return slices.ContainsFunc(s.Limits, func(l Limit) bool { return l.Overage })
}

func (s *LimitSet) hasBilling() bool {
	return slices.ContainsFunc(s.Limits, func(l Limit) bool { return l.Keep != 0 || l.StartsOn != 0 })
}

// hasShares reports whether the encoding of s needs the section for shares.
func (s *LimitSet) hasShares() bool {
	return slices.ContainsFunc(s.Limits, func(l Limit) bool {
		return l.Headroom != 0 || l.MoreWarnAt[0] != 0 || l.Credits && l.WarnAt != 0
	})
}

// CreditLimit returns the index of the limit with credits, or -1.
func (s *LimitSet) CreditLimit() int {
	for i := range s.Limits {
		if s.Limits[i].Credits {
			return i
		}
	}
	return -1
}

func (s *LimitSet) hasBlocks() bool { return len(s.BlockForMS) > 0 || s.Action != NoAction }

// ForReply returns s without the fields that only shards need. Clients of any version can decode the rest.
func (s *LimitSet) ForReply() *LimitSet {
	c := *s
	c.Zone, c.MaxKeys, c.BlockForMS, c.Action, c.Meters = nil, 0, nil, NoAction, nil
	c.HasPlansDay, c.KeepsLimits, c.Until, c.Next = false, false, 0, ""
	c.IsNamed = false
	if s.Action == Allow {
		c.Source = fromAllow
	}
	if s.hasBilling() || s.hasShares() || s.hasOverage() {
		c.Limits = slices.Clone(s.Limits)
		for i := range c.Limits {
			l := &c.Limits[i]
			l.ReportsOverage = l.ReportsOverage || l.Overage
			l.Keep, l.StartsOn, l.Headroom, l.Overage = 0, 0, 0, false
			if clear(l.MoreWarnAt[:]); l.Credits || l.ReportsOverage {
				l.WarnAt = 0
			}
		}
	}
	return &c
}

// WithBlock returns the set for a reply to a key that is blocked, or denied by its override. Clients of any version
// understand it, because it just has one more limit, which has no tokens.
func (s *LimitSet) WithBlock() *LimitSet {
	c, block := s.ForReply(), Limit{Name: api.BlockLimit, Algorithm: FixedWindow, PerNS: int64(time.Second)}
	if s.Action == Deny {
		block.Name = api.DenyLimit
	}
	c.Limits = append(slices.Clip(c.Limits), block)
	return c
}

// WithPause is like WithBlock for a key that is paused.
func (s *LimitSet) WithPause() *LimitSet {
	c := s.WithBlock()
	c.Limits[len(c.Limits)-1].Name = api.PauseLimit
	return c
}

// HasBlockLimit reports whether s comes from [LimitSet.WithBlock] or [LimitSet.WithPause].
func (s *LimitSet) HasBlockLimit() bool {
	n := len(s.Limits)
	return n > 0 && api.IsStandIn(s.Limits[n-1].Name)
}

// HasPermits reports whether s has a concurrency limit.
func (s *LimitSet) HasPermits() bool {
	return slices.ContainsFunc(s.Limits, func(l Limit) bool { return l.Algorithm.CountsPermits() })
}

// HasOnlyPermits reports whether s has nothing but concurrency limits, apart from a block.
func (s *LimitSet) HasOnlyPermits() bool {
	hasTokens := func(l Limit) bool { return !l.Algorithm.CountsPermits() && !api.IsStandIn(l.Name) }
	return !slices.ContainsFunc(s.Limits, hasTokens)
}

// IsPoolLimit reports whether all keys share limit i.
func (s *LimitSet) IsPoolLimit(i int) bool {
	end := len(s.Limits)
	if s.HasBlockLimit() {
		end--
	}
	return end-s.PoolLimits <= i && i < end
}

// Slot returns the slot of a key. If the policy has a pool, all its keys are in the same one.
func (s *LimitSet) Slot(key string) uint16 {
	return s.slotIf(s.PoolLimits > 0, key)
}

// OtherSlot returns the slot that a key would have if the set gained or lost a pool.
func (s *LimitSet) OtherSlot(key string) uint16 { return s.slotIf(s.PoolLimits == 0, key) }

func (s *LimitSet) slotIf(hasPool bool, key string) uint16 {
	if !hasPool {
		return api.Slot(key)
	}
	policy, _ := api.CutAnonymous(s.Policy)
	return api.Slot(policy)
}

// Clone returns a copy that stays valid after the buffer s was decoded from is reused. The copy shares only
// Zone and Meters with s, which replies lack.
func (s *LimitSet) Clone() *LimitSet {
	c := *s
	c.Policy, c.Limits = strings.Clone(s.Policy), slices.Clone(s.Limits)
	for i := range c.Limits {
		l := &c.Limits[i]
		l.Name, l.Unit = strings.Clone(l.Name), strings.Clone(l.Unit)
	}
	return &c
}

// SmallestBurstIndex returns the index of the limit with the smallest burst. Takes with a higher cost can
// never be allowed. It ignores shadow limits, concurrency limits, credits, overage and blocks, and returns -1 if
// there are no others.
func (s *LimitSet) SmallestBurstIndex() (limit int) {
	limit = -1
	for i := range s.Limits {
		l := &s.Limits[i]
		if l.CapsCost() && (limit < 0 || l.Burst < s.Limits[limit].Burst) {
			limit = i
		}
	}
	return limit
}

// UsageLimit returns the limit used to report a key's usage: the first one with a unit, or else the first one.
func (s *LimitSet) UsageLimit() *Limit {
	return &s.Limits[max(0, slices.IndexFunc(s.Limits, func(l Limit) bool { return l.Unit != "" }))]
}

// ModeName returns the value of [api.State.Mode].
func (s *LimitSet) ModeName() string { return modeNames[s.Mode] }

// StoreSourceName returns the source of a bucket's state, rather than of a decision. That is "override", "overflow"
// or "store", unless an outage fallback has made the state up.
func (s *LimitSet) StoreSourceName() string {
	switch {
	case s.IsFromAction():
		return api.SourceOverride
	case s.Source == FromOverflow, s.Source == FromOpen, s.Source == FromLocal:
		return s.Source.String()
	}
	return api.SourceStore
}

// SourceName returns the name of s.Source, "override" if an action has decided, or "off" if the policy is not enforced.
func (s *LimitSet) SourceName() string {
	switch {
	case s.Source == FromRemembered:
		return api.SourceRemembered
	case s.IsFromAction():
		return api.SourceOverride
	case s.Enforcement == EnforceOff:
		return api.SourceOff
	}
	return s.Source.String()
}

// IsFromAction reports whether a set in a reply comes from an override with an action.
func (s *LimitSet) IsFromAction() bool {
	n := len(s.Limits)
	return s.Enforcement == EnforceOff && s.Source == fromAllow || n > 0 && s.Limits[n-1].Name == api.DenyLimit
}
