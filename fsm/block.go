package fsm

import (
	"fmt"
	"slices"
	"strings"

	"github.com/rlstore/rlstore/fsm/algorithm"
	"github.com/rlstore/rlstore/fsm/calendar"
	"github.com/rlstore/rlstore/internal/wire"
)

// With block_for, a denial starts a block, during which all takes, reservations and permits of the key are denied.
//
//   - Only a key's own limits start one. It isn't the key's fault if the pool or an overflow bucket is empty.
//   - Denials during a block charge nothing, and don't extend it.
//   - With several durations, a denial within a day of a block's end starts the next one. The last one repeats.
//   - A reset ends the block, and the next one has the first duration again.
//   - A block that began in shadow mode doesn't count once the policy is enforced: its key had no reason to slow down.
//     Nor does one that is longer than all durations that the policy has now.
//   - A block counts against the memory of its policy. If there is no room for it, only the limits apply.
//   - An override with the action deny works like a block that never ends.
//
// A block is a hidden token bucket that lacks a token for each millisecond until the block can be forgotten. So it
// counts down, survives a restore and is swept like any other bucket.

// blockMark begins the policy name of every set of blocks, and the keyspace of their policy follows. No other name has
// control characters there.
const blockMark = "\x03"

const (
	// escalationWindow is how long a block is remembered after its end, in nanoseconds.
	escalationWindow = calendar.Day
	// denyRetry is the wait that an override with the action deny reports. A shard doesn't know when it will end.
	denyRetry = 60_000 * millisecond
)

// blockInfo describes the blocks of a set. It is the name of the set's limit.
type blockInfo struct {
	number int   // in the escalation, or 0 if there was only one duration
	ms     int64 // its length
	shadow bool  // it began in shadow mode
}

const blockName = "%d %d %t"

// blockSet returns the encoded set for some blocks of s.
func (s *limitSet) blockSet(info blockInfo) string {
	name := fmt.Sprintf(blockName, info.number, info.ms, info.shadow)
	countdown := []wire.Limit{{Name: name, Rate: 1, PerNS: millisecond, Burst: algorithm.MaxBurst}}
	return string(wire.AppendLimitSet(nil, &wire.LimitSet{Policy: blockMark + s.keyspace, Limits: countdown}))
}

// becomeBlockSet makes s a set of blocks, if its name says so.
func (s *limitSet) becomeBlockSet() {
	if owner, ok := strings.CutPrefix(s.policyName, blockMark); ok && s.format >= 3 && len(s.limits) > 0 {
		s.owner = owner
		_, _ = fmt.Sscanf(s.limitNames[0], blockName, &s.block.number, &s.block.ms, &s.block.shadow)
	}
}

// findBlock returns the nanoseconds until a key's block ends, and the number of the last block that still counts for
// escalation. It changes nothing in m.
func (m *Machine) findBlock(s *limitSet, key string) (remaining uint64, number int) {
	place := m.findRecord(s.blocks, key, s.blocks.bucketHashOf(key))
	if !place.Found {
		return 0, 0
	}
	var b bucket
	if b.unpack(m.table.Get(place), &m.sets, m.stamp) != Intact {
		return 0, 0
	}
	info := b.set.block
	if info.shadow && !s.shadow || info.ms > slices.Max(s.blockForMS) {
		return 0, 0
	}
	b.advance(m.moment())
	if remaining = b.untilFresh(0); info.number <= 0 || remaining == 0 {
		return remaining, 0
	}
	return remaining - min(remaining, escalationWindow), info.number
}

// blockedFor returns how many nanoseconds op's key must wait, whatever its bucket holds. s is the set of that bucket,
// which can be newer than op's.
func (m *Machine) blockedFor(op *operation, s *limitSet) (wait uint64) {
	switch {
	case !s.denies && s.blocks == nil, s.off, !asksForTokens(op.Kind):
	case s.denies:
		wait = denyRetry
	default:
		wait, _ = m.findBlock(s, op.Key)
	}
	return wait
}

func asksForTokens(k wire.Kind) bool { return k == wire.Take || k == wire.Peek || k.MakesHold() }

// startsBlock reports whether res is a denial that blocks op's key.
func startsBlock(op *operation, res *result) bool {
	denied := res.Status == wire.StatusDenied || res.Shadowed && res.set.shadow
	if res.set.blocks == nil || !denied || res.overflow || res.Duplicate || op.Kind == wire.Lease {
		return false
	}
	for i := range res.set.numKeyLimits {
		if res.Limits[i].RetryAfterUS > 0 && !res.set.isShadow(i) {
			return true
		}
	}
	return false
}

// startBlock blocks a key, unless it is blocked already. It returns the nanoseconds until the block ends, or 0 if
// there is no room for it. The places of other records are invalid afterwards.
func (m *Machine) startBlock(owner *limitSet, key string) uint64 {
	remaining, number := m.findBlock(owner, key)
	if remaining > 0 {
		return remaining
	}
	durations := owner.blockForMS
	number = min(number+1, len(durations))
	ms, rememberMS := durations[number-1], int64(escalationWindow/millisecond)
	if len(durations) == 1 {
		number, rememberMS = 0, 0
	}
	s, _ := m.sets.intern(owner.blockSet(blockInfo{number, ms, owner.shadow}), m.format) // it was just encoded
	b := &bucket{key: key, place: m.findRecord(s, key, s.bucketHashOf(key))}
	b.init(s, m.moment())
	if m.needsOverflowBucket(b) {
		return 0
	}
	b.charge(uniformPrice(ms+rememberMS), 0)
	m.storeKeyAndWarn(b)
	return uint64(ms) * millisecond
}

// endBlock deletes a key's block, even if its policy has no block_for right now.
func (m *Machine) endBlock(s *limitSet, key string) {
	if m.format >= 3 {
		blocks := s.newBlockProbe()
		m.deleteRecord(&bucket{place: m.findRecord(blocks, key, blocks.bucketHashOf(key))})
	}
}

// newBlockProbe returns a set that is only good for finding the blocks of s.
func (s *limitSet) newBlockProbe() *limitSet {
	return &limitSet{keyspace: blockMark + s.keyspace, nameHash: hashOfName(blockMark + s.keyspace)}
}

// describeBlock adds the block to a result, as one more limit; see [wire.LimitSet.WithBlock]. wait is its length, or 0
// if there is none. If the block is the reason for the denial, it binds.
func (res *result) describeBlock(wait uint64, isReason bool) {
	if wait == 0 {
		return
	}
	binding := &res.Limits[res.BindingIndex]
	block := wire.LimitValues{
		RetryAfterUS: max(wire.CeilMicros(wait), binding.RetryAfterUS), ResetAfterUS: wire.CeilMicros(wait),
	}
	if isReason {
		res.BindingIndex = len(res.Limits)
	} else {
		binding.RetryAfterUS = block.RetryAfterUS
	}
	res.Limits = append(res.Limits, block)
}

// applyBlock completes the result of an operation that is not in an atomic batch.
func (m *Machine) applyBlock(op *operation, b *bucket, res *result) {
	switch {
	case b.blockedFor > 0 && !res.Duplicate:
		res.describeBlock(b.blockedFor, true)
	case startsBlock(op, res):
		res.describeBlock(m.startBlock(res.set, op.Key), false)
	}
}
