package fsm

import (
	"bytes"
	"cmp"
	"errors"
	"math/bits"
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
	// These never change. A capture reads them while Apply runs.
	id              uint32 // local to this replica; never appears in replies or snapshots
	format          uint8  // whose rules apply to it; see rulesOf
	policyName      string
	keyspace        string // policyName, plus [poolMark] if pooled
	revision        uint64
	limitNames      []string // parallel to limits
	limits          []algorithm.Limit
	warnings        []warning
	levelWords      int // size of the levels in a record
	encoded         []byte
	encodedForReply []byte  // see wire.LimitSet.ForReply
	minBurst        int64   // the largest cost that can pass
	nameHash        uint64  // the hash of policyName, which is part of each bucket's hash
	err             opError // why the set is invalid, if it is
	shadow          bool    // a take passes even if it would be denied
	off             bool    // a take passes, and nothing is charged
	maxKeys         int64   // across all shards; 0 means no limit
	leaseTTLMS      int64   // maximum lifetime of a lease; 0 means no limit

	needsPermit bool // it has a concurrency limit, so it must be used through permits
	hasTokens   bool // it has a limit of another kind that is not a shadow limit

	numKeyLimits int    // limits[:numKeyLimits] apply per key; the rest belong to the pool
	pooled       bool   // the policy has a pool
	slot         uint16 // if pooled, the slot that all keys share
	poolBurst    int64  // the largest cost that the pool can allow

	shadowLimits limitMask
	denies       bool // its override has the action deny
	blockForMS   []int64
	blocks       *limitSet // finds the blocks of its keys; nil without block_for

	owner    string      // if its records are tallies or blocks: the keyspace of their policy
	block    blockInfo   // if its records are blocks
	acts     bool        // its override has an action
	keeps    []keptLimit // see keepsOf
	tally    *tallyInfo  // nil unless its records are tallies
	hashSalt uint32      // gives the tallies of each window other hashes than their buckets

	usage      *usage // all sets of a policy share one
	limitsHash uint64 // sets with equal limits share their overflow buckets

	refs int // the buckets, remembered request ids and live holds that use it

	// The same set with the rules of the shard's format, if its own are older. It counts as a reference.
	upgraded *limitSet

	// The set's index in the reply with this serial number; see replyWriter.
	replySerial uint64
	replyIndex  int

	variants [4]*limitSet // caches replyVariant
}

// rulesOf returns the first format that has the same rules for limits as the given one.
func rulesOf(format uint8) uint8 {
	if format < 3 {
		return 1
	}
	return 3
}

// current returns s with the rules of the shard's format.
func (s *limitSet) current() *limitSet { return cmp.Or(s.upgraded, s) }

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
		revision: set.Revision, encoded: own, encodedForReply: own, err: checkSet(&set),
		shadow: set.Enforcement == wire.EnforceShadow, off: set.Enforcement == wire.EnforceOff,
		leaseTTLMS: set.LeaseTTLMS, maxKeys: set.MaxKeys, denies: set.Action == wire.Deny,
		acts: set.Action != wire.NoAction, blockForMS: set.BlockForMS,
	}
	s.warnings, s.keeps = warningsOf(&set), keepsOf(&set, format)
	z := calendar.NewZone(set.Zone)
	if forReply := wire.AppendLimitSet(nil, set.ForReply()); !bytes.Equal(forReply, own) {
		s.encodedForReply = forReply
	}
	s.limitsHash = api.Hash(string(wire.AppendLimitSet(nil, &wire.LimitSet{Limits: set.Limits})))
	s.nameHash = hashOfName(set.Policy)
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
		if l.Shadow || s.denies { // no cost is too high
			continue
		}
		if !lim.CountsPermits() {
			s.minBurst = min(s.minBurst, l.Burst)
		}
		if i >= s.numKeyLimits {
			s.poolBurst = min(s.poolBurst, l.Burst)
		}
	}
	if len(s.blockForMS) > 0 {
		s.blocks = s.newBlockProbe()
	}
	s.becomeTallySet()
	s.becomeBlockSet()
	return s, nil
}

func hashOfName(policy string) uint64 {
	return bits.RotateLeft64(api.Hash(policy), 31) * 0x9e3779b97f4a7c15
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

// indexOf returns the index of the limit with this name, or -1.
func (s *limitSet) indexOf(name string) int { return slices.Index(s.limitNames, name) }

// changesNumbersOf reports whether s is a newer revision of old, in which a limit has the same name but other numbers.
// Only then does it matter when a bucket switches to s.
func (s *limitSet) changesNumbersOf(old *limitSet) bool {
	for i, name := range s.limitNames {
		if j := old.indexOf(name); j >= 0 && (!s.limits[i].Equal(&old.limits[j]) || s.keep(i) != old.keep(j)) {
			return s.revision > old.revision
		}
	}
	return false
}

// bucketHash returns the hash of a bucket, which decides where the table stores it and when the
// sweep looks at it. keyHash is api.Hash of the key. It needs mixing because its low bits select the slot,
// so they vary little within a shard.
func (s *limitSet) bucketHash(keyHash uint64) uint64 {
	return mix(keyHash^s.nameHash)>>(64-table.HashBits) ^ uint64(s.hashSalt)
}

// bucketHashOf returns the bucketHash of a key.
func (s *limitSet) bucketHashOf(key string) uint64 { return s.bucketHash(api.Hash(key)) }

// mix is the last step of MurmurHash3. It is a bijection, so it adds no collisions.
func mix(x uint64) uint64 {
	x ^= x >> 33
	x *= 0xff51afd7ed558ccd
	x ^= x >> 33
	x *= 0xc4ceb9fe1a85ec53
	return x ^ x>>33
}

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
