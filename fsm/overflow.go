package fsm

import (
	"encoding/binary"
	"errors"
	"strings"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/header"
)

// Two limits bound the memory for buckets: a policy's maximum key count (MaxKeys of its limits), and
// the bucket memory of the cluster, which an entry sets. A shard's share of each limit matches its
// share of the slots.
//
//   - A policy may use at most as much bucket memory as is still free. So there is always room for
//     other policies.
//   - An operation on a key without a bucket needs room for a new one. If there is none, it uses an
//     overflow bucket instead, which many keys share. In that case, a reset changes nothing.
//   - A policy has 1,024 overflow buckets for each distinct list of limits, because an override
//     must not change the limits of other keys. The hash of a key decides which one it uses.
//   - If a policy has a pool, all its keys are in one shard, which may have all of MaxKeys.
//   - Overflow buckets are ordinary buckets with a reserved key. They count as memory, but not as
//     keys. They may exceed the limits.
//   - All inline limits count as one policy. Callers can invent any number of them, each with overflow
//     buckets. So if they use three times as much as is free, they get no new buckets at all.
//   - Existing buckets stay, even if a limit is lowered.
//
// The counters are part of the state. They follow from the buckets, so a snapshot doesn't need them.

// usage counts the buckets of a policy.
type usage struct {
	sets  int // interned sets of the policy
	keys  int // buckets, excluding overflow buckets
	bytes int // of all buckets, see bucketBytes
}

// indexBytes is what the index needs for a bucket, on average.
const indexBytes = 16

// bucketBytes returns how much memory a bucket counts for. It is the same on all replicas, unlike
// the memory that they really use.
func bucketBytes(record int) int { return record + indexBytes }

// count adds by, which is 1 or -1, to the counters for a bucket. first is the first byte of its key.
func (t *table) count(u *usage, record int, first byte, by int) {
	u.bytes += by * bucketBytes(record)
	t.memory += by * bucketBytes(record)
	switch first {
	case overflowMark:
		t.overflow += by
	case poolKey[0]:
	default:
		u.keys += by
	}
}

// share returns the shard's share of a cluster-wide limit, rounded up.
func (o *ownership) share(limit int64) int {
	return int((uint64(limit)*uint64(o.n) + api.Slots - 1) / api.Slots)
}

// hasRoom reports whether a key may get a new bucket.
func (m *Buckets) hasRoom(s *set, key string) bool {
	if s.maxKeys == 0 && m.maxMemory == 0 || s.off {
		return true
	}
	keys := int(s.maxKeys)
	if !s.pooled { // otherwise, all its keys are here
		keys = m.owned.share(s.maxKeys)
	}
	if s.maxKeys != 0 && s.usage.keys >= keys {
		return false
	}
	size := bucketBytes(recordSize(len(key), s.words))
	return m.maxMemory == 0 || s.usage.bytes+size <= m.owned.share(m.maxMemory)-m.table.memory-size
}

// inlineAccount is the policy name prefix of all inline limits.
const inlineAccount = "inline:"

// account returns the name under which the set's usage is counted.
func (s *set) account() string {
	if strings.HasPrefix(s.keyspace, inlineAccount) {
		return inlineAccount
	}
	return s.keyspace
}

// setBytes is roughly how much memory a set uses.
const setBytes = 1 << 10

var inlineFull = opError{api.TooManyRequests, "inline limits have used up their share of the bucket memory; use fewer different limits, or a policy"}

// inlineIsFull reports whether s has inline limits that must not get another bucket.
func (m *Buckets) inlineIsFull(s *set) bool {
	return m.maxMemory != 0 && s.account() == inlineAccount && s.usage.bytes+s.usage.sets*setBytes > 3*(m.owned.share(m.maxMemory)-m.table.memory)
}

// overflowMark is the first byte of the keys of overflow buckets. No other key has it, because
// callers can't use control characters.
const overflowMark = 0

// overflowKey returns the key of the overflow bucket for a key with this hash.
func (s *set) overflowKey(keyHash uint64) string {
	b := [11]byte{overflowMark}
	binary.BigEndian.PutUint16(b[1:], uint16(keyHash%api.Slots/4))
	binary.BigEndian.PutUint64(b[3:], s.limitsHash)
	return string(b[:])
}

// ofOverflow returns a set whose replies say that an overflow bucket made the decision.
func (s *set) ofOverflow() *set {
	info, _, _ := api.CutSetInfo(s.inReply)
	info.Source = api.FromOverflow
	return &set{inReply: api.AppendSetInfo(nil, &info)}
}

// maxMemory is the highest allowed limit on bucket memory: 1 TiB.
const maxMemory = 1 << 40

// EncodeMemory returns an entry that limits the cluster's bucket memory, in bytes. 0
// means no limit.
func EncodeMemory(stamp uint64, limit int64) []byte {
	e := header.Begin(nil, kindMemory)
	e = binary.AppendUvarint(e, uint64(min(max(limit, 0), maxMemory)))
	return header.Seal(e, stamp)
}

// decodeMemory reads the body of an entry made by [EncodeMemory].
func decodeMemory(body []byte) (limit int64, err error) {
	r := reader{b: body}
	limit = int64(r.uvarint())
	if limit < 0 || limit > maxMemory {
		return 0, errors.New("the limit of the memory is out of range")
	}
	return limit, r.end()
}
