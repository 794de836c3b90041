package fsm

import (
	"bytes"
	"cmp"
	"errors"
	"slices"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/algorithm"
	"github.com/rlstore/rlstore/fsm/calendar"
	"github.com/rlstore/rlstore/fsm/internal/table"
	"github.com/rlstore/rlstore/internal/wire"
)

// maxLimits allows 16 limits per key, and 4 for the pool.
const maxLimits = 20

// limitSet is the decoded, interned form of a [policy.Set]: the limits that apply to an operation.
//
// A set is invalid if it has no limits, which means that the policy is unknown, or if a limit is out of
// bounds, which policy validation should prevent. Operations with an invalid set fail with its err, but the
// replica keeps running.
type limitSet struct {
	// These never change, except for a cache in each limit that only Apply writes. A capture reads the rest meanwhile.
	id         uint32  // local to this replica; never appears in replies or snapshots
	format     uint8   // whose rules apply to it; see rulesOf
	encoded    []byte  // from format 4 on, with the revision 0; see edition
	bytes      int     // the memory that it counts for
	err        opError // why the set is invalid, if it is
	policyName string
	keyspace   string // policyName, plus [poolMark] if pooled
	nameHash   uint64 // the hash of policyName, which is part of each bucket's hash

	limitNames   []string // parallel to limits
	limits       []algorithm.Limit
	numKeyLimits int       // limits[:numKeyLimits] apply per key; the rest belong to the pool
	shadowLimits limitMask // see shadow_limit.go
	levelWords   int       // size of the levels in a record
	limitsHash   uint64    // sets with equal limits share their overflow buckets
	minBurst     int64     // the largest cost that can pass
	needsPermit  bool      // it has a concurrency limit, so it must be used through permits
	creditLimit  int       // the index of the limit with credits, or -1
	headroom     []int64   // see headroom.go
	plain        bool      // see shortcut.go
	hasTokens    bool      // it has a limit of another kind that is not a shadow limit

	pooled    bool   // the policy has a pool
	slot      uint16 // if pooled, the slot that all keys share
	poolBurst int64  // the largest cost that the pool can allow

	shadow     bool  // a take passes even if it would be denied
	off        bool  // a take passes, and nothing is charged
	acts       bool  // its override has an action
	denies     bool  // that action is deny
	maxKeys    int64 // across all shards; 0 means no limit
	leaseTTLMS int64 // maximum lifetime of a lease; 0 means no limit

	billing
	blockForMS []int64
	warnings   []warning
	beforeLedger

	// These belong to internedSets.
	memory   *policyMemory // all sets of a policy share one
	refs     int           // the buckets, remembered request ids and live holds that use it
	upgraded *limitSet     // the same set with the rules of the shard's format, if its own are older; a reference

	replies [replyVariants]replyForm // belongs to replyWriter
}

// edition is a set of limits at one revision of its policy. Every change of an override is a revision, but it leaves
// the limits of all other keys alone. So from format 4 on, editions with the same content share their set, and the
// revision only orders edits.
type edition struct {
	set      *limitSet
	revision uint64
}

// rulesOf returns the first format that has the same rules for limits as the given one.
func rulesOf(format uint8) uint8 {
	if format < 3 {
		return 1
	}
	return min(format, 4)
}

// current returns s with the rules of the shard's format.
func (s *limitSet) current() *limitSet { return cmp.Or(s.upgraded, s) }

// current returns e with the rules of the shard's format.
func (e edition) current() edition { return edition{e.set.current(), e.revision} }

// storesRevision reports whether whatever refers to s must store the revision, because s doesn't contain it.
func (s *limitSet) storesRevision() bool { return s.format >= 4 }

// decodeEdition is like [internedSets.intern], but the set is not shared.
func decodeEdition(encoded []byte, format uint8) (edition, error) {
	content, revision := splitRevision(nil, string(encoded), format)
	s, err := decodeLimitSet(string(content), format)
	return edition{s, revision}, err
}

// splitRevision appends the encoding that identifies a set in a format, and returns the set's revision.
func splitRevision(dst []byte, encoded string, format uint8) (content []byte, revision uint64) {
	dst, revision = wire.AppendWithRevision(dst, encoded, 0)
	if format < 4 {
		dst = append(dst[:0], encoded...)
	}
	return dst, revision
}

// decodeLimitSet decodes what wire.AppendLimitSet wrote, and gives it the rules of a format. It copies encoded.
func decodeLimitSet(encoded string, format uint8) (*limitSet, error) {
	own := []byte(encoded)
	set, rest, err := wire.CutLimitSet(own)
	if err != nil {
		return nil, err
	}
	if len(rest) != 0 || !bytes.Equal(wire.AppendLimitSet(nil, &set), own) {
		return nil, errors.New("it is not encoded in the canonical form")
	}
	s := &limitSet{
		format: rulesOf(format), policyName: set.Policy, keyspace: set.Policy, numKeyLimits: len(set.Limits) - set.PoolLimits,
		encoded: own, err: checkSet(&set),
		shadow: set.Enforcement == wire.EnforceShadow, off: set.Enforcement == wire.EnforceOff,
		leaseTTLMS: set.LeaseTTLMS, maxKeys: set.MaxKeys, denies: set.Action == wire.Deny,
		acts: set.Action != wire.NoAction, blockForMS: set.BlockForMS,
	}
	s.warnings, s.creditLimit, s.headroom = warningsOf(&set), set.CreditLimit(), headroomOf(&set)
	z := calendar.NewZone(set.Zone)
	s.limitsHash = api.Hash(string(wire.AppendLimitSet(nil, &wire.LimitSet{Limits: set.Limits})))
	s.nameHash = table.HashOfPolicy(set.Policy)
	if set.PoolLimits > 0 {
		s.pooled = true
		s.slot = set.Slot("")
		s.keyspace = set.Policy + poolMark
	}
	s.minBurst, s.poolBurst = api.MaxCost, api.MaxCost
	for i, l := range set.Limits {
		s.limitNames = append(s.limitNames, l.Name)
		lim := algorithm.New(l, z, format)
		s.limits = append(s.limits, lim)
		s.levelWords += lim.Words()
		s.needsPermit = s.needsPermit || lim.CountsPermits()
		s.hasTokens = s.hasTokens || !lim.CountsPermits() && !l.Shadow
		if l.Shadow {
			s.shadowLimits |= 1 << i
		}
		if l.Shadow || l.Credits || s.denies { // no cost is too high
			continue
		}
		if !lim.CountsPermits() {
			s.minBurst = min(s.minBurst, l.Burst)
		}
		if i >= s.numKeyLimits {
			s.poolBurst = min(s.poolBurst, l.Burst)
		}
	}
	if format < 4 {
		s.decodeBeforeLedger(&set)
	} else {
		s.billing, s.bytes = billingOf(&set, z, format), setBytes(&set, len(own))
	}
	s.plain = s.isPlain()
	return s, nil
}

// checkSet returns the error that every operation gets if the set is invalid.
func checkSet(set *wire.LimitSet) opError {
	switch n := len(set.Limits); {
	case n == 0:
		return opErrorf(api.UnknownPolicy, "there is no policy %.140q", set.Policy)
	case n > maxLimits:
		return opErrorf(api.InvalidRequest, "policy %q has %d limits, but may have only %d", set.Policy, n, maxLimits)
	}
	if !slices.ContainsFunc(set.Limits, func(l wire.Limit) bool { return !l.Shadow }) {
		return opErrorf(api.InvalidRequest, "policy %q has only shadow limits", set.Policy)
	}
	for _, m := range set.Meters {
		if !algorithm.InBounds(wire.Limit{Algorithm: wire.FixedWindow, Rate: 1, Burst: 1, PerNS: m.PerNS}) {
			return opErrorf(api.InvalidRequest, "policy %q keeps the usage of %q for %d ns", set.Policy, m.Name, m.PerNS)
		}
	}
	for i, l := range set.Limits {
		switch {
		case l.Algorithm.Traits().Name == "":
			return opErrorf(api.InvalidRequest, "limit %q of policy %q has the unknown algorithm %d",
				l.Name, set.Policy, l.Algorithm)
		case !algorithm.InBounds(l):
			return opErrorf(api.InvalidRequest, "limit %q of policy %q is out of bounds: rate %d per %d ns, burst %d",
				l.Name, set.Policy, l.Rate, l.PerNS, l.Burst)
		case slices.ContainsFunc(set.Limits[:i], func(other wire.Limit) bool { return other.Name == l.Name }):
			return opErrorf(api.InvalidRequest, "policy %q has two limits named %q", set.Policy, l.Name)
		}
	}
	return opError{}
}

// enforced reports whether the limits can deny a take.
func (s *limitSet) enforced() bool { return !s.off && !s.shadow }

// needsStore reports whether no lease can stand in for the limits.
func (s *limitSet) needsStore() bool {
	return s.needsPermit || s.pooled || s.creditLimit >= 0 || s.headroom != nil
}

// hasReceipts reports whether takes get receipts.
func (s *limitSet) hasReceipts() bool { return s.meters != nil || s.creditLimit >= 0 }

// indexOf returns the index of the limit with this name, or -1.
func (s *limitSet) indexOf(name string) int { return slices.Index(s.limitNames, name) }

// changesNumbersOf reports whether a limit of s has the same name as one of old, but other numbers, or whether s records
// usage differently. Only then does it matter when a bucket switches to s.
func (s *limitSet) changesNumbersOf(old *limitSet) bool {
	for i, name := range s.limitNames {
		if j := old.indexOf(name); j >= 0 && (!s.limits[i].Equal(&old.limits[j]) || s.keep(i) != old.keep(j)) {
			return true
		}
	}
	return !slices.EqualFunc(s.meters, old.meters, func(a, b meter) bool { return a.Equal(&b.Meter) })
}

// bucketHash returns the hash of a bucket; see [table.Hash]. keyHash is api.Hash of the key.
func (s *limitSet) bucketHash(keyHash uint64) uint64 {
	return table.Hash(s.nameHash, keyHash) ^ uint64(s.hashSalt)
}

// bucketHashOf returns the bucketHash of a key.
func (s *limitSet) bucketHashOf(key string) uint64 { return s.bucketHash(api.Hash(key)) }

// keyHashAndSlot returns the hash and the slot of a key.
func (s *limitSet) keyHashAndSlot(key string) (hash uint64, slot uint16) {
	hash = api.Hash(key)
	if s.pooled {
		return hash, s.slot
	}
	if tag := api.Tag(key); len(tag) != len(key) {
		return hash, api.Slot(key)
	}
	return hash, uint16(hash % api.Slots)
}
