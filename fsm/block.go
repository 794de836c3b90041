package fsm

import (
	"slices"

	"github.com/rlstore/rlstore/fsm/ledger"
	"github.com/rlstore/rlstore/internal/wire"
)

// With block_for, a denial starts a block, during which all takes, reservations and permits of the key are denied.
//
//   - Only a key's own limits start one. It isn't the key's fault if the pool or an overflow bucket is empty.
//   - Denials during a block charge nothing, and don't extend it.
//   - With several durations, a denial within a day of a block's end starts the next one. The last one repeats.
//   - A reset or an unblock ends the block, and the next one has the first duration again.
//   - A block that began in shadow mode doesn't count once the policy is enforced: its key had no reason to slow down.
//     Nor does one that is longer than all durations that the policy has now.
//   - A block counts against the memory of its policy. If there is no room for it, only the limits apply.
//   - An override with the action deny works like a block that never ends.
//
// The ledger keeps the blocks.

// denyRetry is the wait that an override with the action deny reports. A shard doesn't know when it will end.
const denyRetry = 60_000 * millisecond

// findBlock returns a key's last block that still counts, if only for escalation. It changes nothing in m.
func (m *Machine) findBlock(s *limitSet, key string) (block ledger.Block) {
	if m.format < 4 {
		block = m.findHiddenBlock(s, key)
	} else {
		block = m.ledger.Block(s.ledgerKey(key), m.stamp)
	}
	if block.Shadow && !s.shadow || block.MS > slices.Max(s.blockForMS) {
		return ledger.Block{}
	}
	return block
}

// blockedFor returns how many nanoseconds op's key must wait, whatever its bucket holds. s is the set of that bucket,
// which can be newer than op's.
func (m *Machine) blockedFor(op *operation, s *limitSet) (wait uint64) {
	switch {
	case !s.denies && s.blockForMS == nil, s.off, !asksForTokens(op.Kind):
	case s.denies:
		wait = denyRetry
	default:
		wait = m.findBlock(s, op.Key).Remaining()
	}
	return wait
}

func asksForTokens(k wire.Kind) bool { return k == wire.Take || k == wire.Peek || k.MakesHold() }

// startsBlock reports whether res is a denial that blocks op's key.
func startsBlock(op *operation, res *result) bool {
	denied := res.Status == wire.StatusDenied || res.Shadowed && res.set.shadow
	if res.set.blockForMS == nil || !denied || res.overflow || res.Duplicate || op.Kind == wire.Lease {
		return false
	}
	for i := range res.set.numKeyLimits {
		onlyHeadroom := res.set.reserved(i, op.Priority) > 0 && !res.exhausted.has(i)
		if res.Limits[i].RetryAfterUS > 0 && !res.set.isShadow(i) && !onlyHeadroom {
			return true
		}
	}
	return false
}

// startBlock blocks a key, unless it is blocked already. It returns the nanoseconds until the block ends, or 0 if
// there is no room for it. The places of other records are invalid afterwards.
func (m *Machine) startBlock(s *limitSet, key string) uint64 {
	last := m.findBlock(s, key)
	if remaining := last.Remaining(); remaining > 0 {
		return remaining
	}
	block := ledger.Block{Number: min(last.Number+1, len(s.blockForMS)), Shadow: s.shadow}
	block.MS = s.blockForMS[block.Number-1]
	block.Remembered = uint64(block.MS)*millisecond + ledger.EscalationWindow
	if len(s.blockForMS) == 1 {
		block.Number, block.Remembered = 0, uint64(block.MS)*millisecond
	}
	switch k := s.ledgerKey(key); {
	case m.format < 4:
		return m.startHiddenBlock(s, key, block)
	case !m.ledger.HasBlock(k) && !m.hasMemory(s, ledger.RecordBytes(key)):
		return 0
	default:
		m.ledger.SetBlock(k, m.stamp, block)
	}
	return block.Remaining()
}

// endBlock deletes a key's block, even if its policy has no block_for right now.
func (m *Machine) endBlock(s *limitSet, key string) {
	if m.format < 4 {
		m.endHiddenBlock(s, key)
	} else {
		m.ledger.Unblock(s.ledgerKey(key))
	}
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
