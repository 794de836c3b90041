package bucket

import (
	"cmp"
	"slices"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/algorithm"
	"github.com/rlstore/rlstore/fsm/holds"
	"github.com/rlstore/rlstore/fsm/internal/table"
	"github.com/rlstore/rlstore/fsm/meter"
	"github.com/rlstore/rlstore/internal/wire"
	"github.com/rlstore/rlstore/internal/wire/formats"
)

// MaxLimits allows 16 limits per key, and 4 for the pool.
const MaxLimits = 20

// Set is the decoded form of a [wire.LimitSet]: the limits that apply to an operation.
//
// A set is invalid if it has no limits, which means that the policy is unknown, or if a limit is out of
// bounds, which policy validation should prevent. Operations with an invalid set fail with its Problem, but the
// replica keeps running.
type Set struct {
	// These never change, except for caches that only the goroutine of Apply writes. A capture reads the rest meanwhile.
	ID          uint32       // local to this replica; never appears in replies or snapshots
	Format      uint8        // whose rules apply to it; see formats.OfSets
	Needs       uint8        // the oldest format whose entries may have it; that can be later than Format
	Encoded     []byte       // with the revision 0 if IsShared
	OwnRevision uint64       // the revision in Encoded
	Problem     *api.Problem // why the set is invalid, if it is
	Policy      string
	Keyspace    string // Policy, plus [PoolMark] if pooled
	NameHash    uint64 // the hash of Policy, which is part of each bucket's hash

	Names         []string // parallel to Limits
	Limits        []algorithm.Limit
	KeyLimits     int       // Limits[:KeyLimits] apply per key; the rest belong to the pool
	ShadowLimits  LimitMask // see shadow_limit.go
	HasOwnWindows bool      // a meter has Allowances
	Billed        LimitMask // see billed.go
	Overage       LimitMask // billed limits that deny nothing
	Closed        LimitMask // see [wire.Limit.IsClosed]
	LevelWords    int       // size of the levels in a record
	LongWindows   int       // how many of its limits can have a log after that
	HasTurns      bool      // takes that wait get turns; see turns.go
	ZoneShifts    int       // how many changes of the clock its time zone has
	LimitsHash    uint64    // sets with equal limits share their overflow buckets
	NeedsPermit   bool      // it has a concurrency limit, so it must be used through permits
	HasTokens     bool      // it has a limit of another kind that is not a shadow limit
	CreditLimit   int       // the index of the limit with credits, or -1
	IsPlain       bool      // it is one enforced token bucket, and nothing else
	minBurst      int64     // the largest cost that can pass
	headroom      []int64   // see headroom.go

	Pooled    bool   // the policy has a pool
	slot      uint16 // if pooled, the slot that all keys share
	poolBurst int64  // the largest cost that the pool can allow

	Shadow     bool  // a take passes even if it would be denied
	Off        bool  // a take passes, and nothing is charged
	Acts       bool  // its override has an action
	HidesPlan  bool  // that action has replaced the key's limits by the policy's
	Denies     bool  // it is deny
	IsNamed    bool  // see [wire.LimitSet.IsNamed]
	MaxKeys    int64 // across all shards; 0 means no limit
	LeaseTTLMS int64 // maximum lifetime of a lease; 0 means no limit

	Meters     []meter.Meter // nil if no usage is recorded
	WindowStep int64         // see wire.Windows
	FromMemory bool          // its mode is not strict
	BlockForMS []int64
	Warnings   []Warning
	BeforeLedger

	// From the time of day Until on, the key has the set Next. Both are zero for most sets.
	Until int64
	Next  *Set

	// Upgraded is the same set with the rules of the shard's format, if its own are older. The store sets it.
	Upgraded *Set
	replies  [replyVariants]ReplyForm
}

// BeforeLedger is the part of a set that only formats 1 to 3 use. Package legacy fills it in.
type BeforeLedger struct {
	Keeps []int64 // for each limit of a key, how many finished windows it keeps; nil if none does

	// Some records are no buckets of keys, but stand in for the ledger. These fields are for their sets.
	Owner     string // the keyspace whose memory they count against
	HashSalt  uint32 // gives them other hashes than the buckets of their keys
	IsTally   bool   // they are never advanced, and stay until KeptUntil
	KeptUntil int64  // time of day

	Private any // belongs to package legacy
}

// HasTallies reports whether the usage of a set is what its levels are charged, as in format 3.
func (s *BeforeLedger) HasTallies() bool { return s.Keeps != nil }

// Keep returns for how many finished windows limit i keeps usage in formats 1 to 3.
func (s *BeforeLedger) Keep(i int) int64 {
	if i >= len(s.Keeps) {
		return 0
	}
	return s.Keeps[i]
}

// Warning is the warn_at of a limit.
type Warning struct {
	Limit    int     // index in Set.Limits
	Percents []uint8 // ascending
	Unit     string
}

// Edition is a set of limits at one revision of its policy. Every change of an override is a revision, but it leaves
// the limits of all other keys alone. So editions with the same content share their set, and the revision only orders
// edits.
type Edition struct {
	Set      *Set
	Revision uint64
}

// Current returns s with the rules of the shard's format.
func (s *Set) Current() *Set { return cmp.Or(s.Upgraded, s) }

// Current returns e with the rules of the shard's format.
func (e Edition) Current() Edition { return Edition{e.Set.Current(), e.Revision} }

// At returns the edition that e stands for at a time of day.
func (e Edition) At(wall int64) Edition {
	if s := e.Set; s.Next != nil && s.Until <= wall {
		e.Set = s.Next
	}
	return e.Current()
}

// IsShared reports whether several revisions can share s. Whatever refers to it must then store the revision.
func (s *Set) IsShared() bool { return formats.SharedSets.In(s.Format) }

// Source returns what s was decoded from. It is slow.
func (s *Set) Source() wire.LimitSet {
	set, _, _ := wire.CutLimitSet(s.Encoded) // it was decoded before
	return set
}

// Enforced reports whether the limits can deny a take.
func (s *Set) Enforced() bool { return !s.Off && !s.Shadow }

// Records reports whether takes with these limits count as usage.
func (s *Set) Records() bool { return s.Meters != nil && !s.Off && !s.Acts }

// DescribesRows reports whether the key's rows follow the limits and windows of s. They also do under an action that leaves its plan.
func (s *Set) DescribesRows() bool { return s.Records() || s.Meters != nil && s.Acts && !s.HidesPlan }

// HasReceipts reports whether takes get receipts.
func (s *Set) HasReceipts() bool { return s.Meters != nil || s.CreditLimit >= 0 }

// IndexOf returns the index of the limit with this name, or -1.
func (s *Set) IndexOf(name string) int { return slices.Index(s.Names, name) }

// IsClosed reports whether s has a closed limit with this name.
func (s *Set) IsClosed(name string) bool {
	i := s.IndexOf(name)
	return i >= 0 && s.Closed.Has(i)
}

// MeterOf returns the meter that follows limit i, or nil.
func (s *Set) MeterOf(i int) *meter.Meter {
	for j := range s.Meters {
		if s.Meters[j].LimitIndex == i {
			return &s.Meters[j]
		}
	}
	return nil
}

// HasMeter reports whether s has a meter with this name.
func (s *Set) HasMeter(name string) bool { return s.MeterNamed(name) != nil }

// MeterNamed returns the meter with this name, or nil.
func (s *Set) MeterNamed(name string) *meter.Meter {
	for j := range s.Meters {
		if s.Meters[j].Name == name {
			return &s.Meters[j]
		}
	}
	return nil
}

// LimitOfMeter returns the index of the billed limit that the meter with this name follows, or -1.
func (s *Set) LimitOfMeter(name string) int {
	if mt := s.MeterNamed(name); mt != nil && s.IsBilled(mt.LimitIndex) {
		return mt.LimitIndex
	}
	return -1
}

// AsRecorded returns a stored set with the meters that its buckets have had so far. The tallies of format 3 have become rows.
func (s *Set) AsRecorded() *Set {
	if s.IsShared() {
		return s
	}
	return s.Current()
}

// Probe returns a set that is only good for finding the records of a policy.
func Probe(policy string, pooled bool) *Set {
	s := &Set{Keyspace: policy, NameHash: table.HashOfPolicy(policy)}
	if pooled {
		s.Keyspace += PoolMark
	}
	return s
}

// NameOf identifies the bucket of a key.
func (s *Set) NameOf(key string) holds.Bucket { return holds.Bucket{Keyspace: s.Keyspace, Key: key} }

// BucketHash returns the hash of a bucket; see [table.Hash]. keyHash is api.Hash of the key.
func (s *Set) BucketHash(keyHash uint64) uint64 {
	return table.Hash(s.NameHash, keyHash) ^ uint64(s.HashSalt)
}

// BucketHashOf returns the BucketHash of a key.
func (s *Set) BucketHashOf(key string) uint64 { return s.BucketHash(api.Hash(key)) }

// KeyHashAndSlot returns the hash and the slot of a key.
func (s *Set) KeyHashAndSlot(key string) (hash uint64, slot uint16) {
	hash = api.Hash(key)
	if s.Pooled {
		return hash, s.slot
	}
	if tag := api.Tag(key); len(tag) != len(key) {
		return hash, uint16(api.Hash(tag) % api.Slots)
	}
	return hash, uint16(hash % api.Slots)
}
