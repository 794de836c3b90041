package fsm

import (
	"bytes"
	"fmt"
	"math/bits"

	"github.com/rlstore/rlstore/api"
)

// set is an interned set of limits.
//
// If a policy is unknown, its set has no limits. Then all operations fail with refusal. So
// they do if a limit is out of bounds, which the checks of policies prevent. The replica goes
// on.
type set struct {
	// These never change. A capture reads them while Apply runs.
	id       uint32 // only on this replica; not in replies and snapshots
	name     string // of the policy
	keyspace string // the same, but different with a pool; see pool.go
	revision uint64
	names    []string
	limits   []limit
	warnings []warning
	words    int // of their levels in a record
	encoded  []byte
	inReply  []byte // encoded, without what only log entries have
	minBurst int64  // the largest cost that can pass
	hash     uint64 // of policy, for the hash of a bucket
	refusal  opError
	shadow   bool  // a take passes even if it would be denied
	off      bool  // a take passes, and nothing is charged
	maxKeys  int64 // the most keys with buckets, in all shards; 0 means no limit
	leaseTTL int64 // the longest life of a lease in milliseconds, or 0 if it has no limit of its own

	concurrency bool // it has a concurrency limit, so it must be used through permits

	keyLimits int    // how many limits are for single keys; the others are the pool's
	pooled    bool   // there are others
	slot      uint16 // of all keys, if pooled
	poolBurst int64  // the largest cost that can pass the pool

	usage      *usage // of the policy
	limitsHash uint64 // for overflowKey

	refs int // the buckets, remembered request ids and live holds that use it

	// Index in the current reply, valid if mark is its serial number.
	mark  uint64
	index int

	overflow *set // see ofOverflow; made when it is first needed
}

// newSet decodes what api.AppendSetInfo wrote. It copies encoded.
func newSet(encoded string) (*set, error) {
	own := []byte(encoded)
	info, rest, err := api.CutSetInfo(own)
	if err != nil {
		return nil, err
	}
	if len(rest) != 0 || !bytes.Equal(api.AppendSetInfo(nil, &info), own) {
		return nil, fmt.Errorf("it is not encoded in the canonical form")
	}
	s := &set{
		name: info.Policy, keyspace: info.Policy, keyLimits: len(info.Limits) - info.Pool, revision: info.Revision, encoded: own, inReply: own, refusal: refusal(&info),
		shadow: info.Enforcement == api.Shadow, off: info.Enforcement == api.Off, leaseTTL: info.LeaseTTL, maxKeys: info.MaxKeys,
	}
	s.warnings = warningsOf(&info)
	z := newZone(info.Zone)
	if z != nil || s.maxKeys != 0 {
		info.Zone, info.MaxKeys = nil, 0
		s.inReply = api.AppendSetInfo(nil, &info)
	}
	s.limitsHash = api.Hash(string(api.AppendSetInfo(nil, &api.SetInfo{Limits: info.Limits})))
	s.hash = bits.RotateLeft64(api.Hash(info.Policy), 31) * 0x9e3779b97f4a7c15
	if info.Pool > 0 {
		s.pooled, s.slot, s.keyspace = true, info.Slot(""), info.Policy+poolMark
	}
	s.minBurst, s.poolBurst = api.MaxCost, api.MaxCost
	for i, l := range info.Limits {
		s.names = append(s.names, l.Name)
		lim := limit{rate: uint64(l.Rate), per: uint64(l.Per), burst: l.Burst, algorithm: l.Algorithm}
		if l.Algorithm == api.FixedWindow {
			lim.zone = z
		}
		s.limits = append(s.limits, lim)
		s.words += lim.words()
		if l.Algorithm == api.Concurrency {
			s.concurrency = true
		} else {
			s.minBurst = min(s.minBurst, l.Burst)
		}
		if i >= s.keyLimits {
			s.poolBurst = min(s.poolBurst, l.Burst)
		}
	}
	return s, nil
}

// refusal returns the error of all operations with a set that has no valid limits.
func refusal(info *api.SetInfo) opError {
	if len(info.Limits) == 0 {
		return opError{api.UnknownPolicy, fmt.Sprintf("there is no policy %.140q", info.Policy)}
	}
	if why := broken(info); why != "" {
		return opError{api.InvalidRequest, why}
	}
	return opError{}
}

// broken says which limit is out of bounds, if any.
func broken(info *api.SetInfo) string {
	if len(info.Limits) > maxLimits {
		return fmt.Sprintf("policy %q has %d limits, but may have only %d", info.Policy, len(info.Limits), maxLimits)
	}
	for i, l := range info.Limits {
		month := l.Algorithm == api.FixedWindow && l.Per == 0
		switch {
		case l.Algorithm > api.Concurrency:
			return fmt.Sprintf("limit %q of policy %q has the unknown algorithm %d", l.Name, info.Policy, l.Algorithm)
		case l.Algorithm == api.Concurrency && l.Rate == 0 && l.Per == 0 && l.Burst >= 1 && l.Burst <= maxBurst:
		case l.Rate < 1 || l.Rate > maxRate, l.Burst < 1 || l.Burst > maxBurst, (l.Per < minPer || l.Per > maxPer) && !month,
			l.Algorithm != api.TokenBucket && l.Burst != l.Rate:
			return fmt.Sprintf("limit %q of policy %q is out of bounds: rate %d per %d ns, burst %d",
				l.Name, info.Policy, l.Rate, l.Per, l.Burst)
		}
		for _, other := range info.Limits[:i] {
			if other.Name == l.Name {
				return fmt.Sprintf("policy %q has two limits named %q", info.Policy, l.Name)
			}
		}
	}
	return ""
}

// indexOf returns the index of the limit with this name, or -1.
func (s *set) indexOf(name string) int {
	for i, n := range s.names {
		if n == name {
			return i
		}
	}
	return -1
}

// bucketHash returns the hash of a bucket, which decides where the table stores it and when the
// sweep looks at it. It has 40 bits; the top 8 are the stripe. key is api.Hash of the bucket's
// key. mix is needed because a shard has only the keys of its slots, and their hashes have
// equal low bits.
func (s *set) bucketHash(keyHash uint64) uint64 { return mix(keyHash^s.hash) >> 24 }

// mix is the last step of MurmurHash3. It is a bijection, so it adds no collisions.
func mix(x uint64) uint64 {
	x ^= x >> 33
	x *= 0xff51afd7ed558ccd
	x ^= x >> 33
	x *= 0xc4ceb9fe1a85ec53
	return x ^ x>>33
}

// sets interns sets by their encoding. Between two entries, it has exactly those with refs > 0.
type sets struct {
	byID    []*set // nil if the id is free
	byBytes map[string]*set
	free    []uint32
	usage   map[string]*usage // by set.account
	idle    []*set            // may have no references; collect checks them at the end of an entry
}

// intern returns the set with this encoding. collect removes a new one unless it has got
// references by then.
func (t *sets) intern(encoded string) (*set, error) {
	if s := t.byBytes[encoded]; s != nil {
		return s, nil
	}
	s, err := newSet(encoded)
	if err != nil {
		return nil, err
	}
	if n := len(t.free); n > 0 {
		s.id, t.free = t.free[n-1], t.free[:n-1]
		t.byID[s.id] = s
	} else {
		s.id = uint32(len(t.byID))
		t.byID = append(t.byID, s)
	}
	t.byBytes[string(s.encoded)] = s
	s.usage = t.usage[s.account()]
	if s.usage == nil {
		s.usage = &usage{}
		t.usage[s.account()] = s.usage
	}
	s.usage.sets++
	t.idle = append(t.idle, s)
	return s, nil
}

// get returns the set with an id, or nil if there is none.
func (t *sets) get(id uint32) *set {
	if uint64(id) >= uint64(len(t.byID)) {
		return nil
	}
	return t.byID[id]
}

func (t *sets) unref(s *set) {
	s.refs--
	if s.refs == 0 {
		t.idle = append(t.idle, s)
	}
}

// collect removes the sets without references.
func (t *sets) collect() {
	for _, s := range t.idle {
		if s.refs == 0 && t.byID[s.id] == s {
			delete(t.byBytes, string(s.encoded))
			t.byID[s.id] = nil
			t.free = append(t.free, s.id)
			s.usage.sets--
			if s.usage.sets == 0 {
				delete(t.usage, s.account())
			}
		}
	}
	clear(t.idle)
	t.idle = t.idle[:0]
}

// hashes returns the hash of a key and its slot.
func (s *set) hashes(key string) (hash uint64, slot uint16) {
	hash = api.Hash(key)
	if s.pooled {
		return hash, s.slot
	}
	if tag := api.Tag(key); len(tag) != len(key) {
		return hash, api.Slot(key)
	}
	return hash, uint16(hash % api.Slots)
}
