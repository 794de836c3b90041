package accounting

import (
	"slices"

	"github.com/rlstore/rlstore/fsm/bucket"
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

// findBlock returns a key's last block that still counts, if only for escalation. It changes nothing in the shard.
func (bk *Accounts) findBlock(s *bucket.Set, key string) ledger.Block {
	block := bk.Keeper().Block(s, key)
	wasOnlyShadow := block.Shadow && !s.Shadow
	if wasOnlyShadow || block.MS > slices.Max(s.BlockForMS) {
		return ledger.Block{}
	}
	return block
}

// BlockedFor returns how many nanoseconds op's key must wait, whatever its bucket holds. s is the set of that bucket,
// which can be newer than op's.
func (bk *Accounts) BlockedFor(op *bucket.Op, s *bucket.Set) uint64 {
	if !s.Denies && s.BlockForMS == nil {
		return 0
	}
	return bk.blockedFor(op, s)
}

func (bk *Accounts) blockedFor(op *bucket.Op, s *bucket.Set) uint64 {
	switch {
	case s.Off, !op.Kind.AsksForTokens():
		return 0
	case s.Denies:
		return wire.DenyRetry
	}
	return bk.findBlock(s, op.Key).Remaining()
}

// StartsBlock reports whether res is a denial that blocks op's key, if that isn't blocked yet.
func StartsBlock(op *bucket.Op, res *bucket.Result) bool {
	if res.Set.BlockForMS == nil || res.Overflow || op.Kind == wire.Lease {
		return false
	}
	denied := res.Status == wire.StatusDenied || res.Shadowed && res.Set.Shadow
	return denied && res.IsOwnFault(op.Priority)
}

// StartBlock blocks a key, unless it is blocked already. It returns the nanoseconds until the block ends, or 0 if
// there is no room for it. The places of other records are invalid afterwards.
func (bk *Accounts) StartBlock(s *bucket.Set, key string) uint64 {
	last := bk.findBlock(s, key)
	if remaining := last.Remaining(); remaining > 0 {
		return remaining
	}
	block := nextBlock(s, last)
	if !bk.Keeper().SetBlock(s, key, block) {
		return 0
	}
	return block.Remaining()
}

func nextBlock(s *bucket.Set, last ledger.Block) ledger.Block {
	number := min(last.Number+1, len(s.BlockForMS))
	block := ledger.Block{MS: s.BlockForMS[number-1], Shadow: s.Shadow}
	block.Remembered = uint64(block.MS) * bucket.Millisecond
	if escalates := len(s.BlockForMS) > 1; escalates {
		block.Number = number
		block.Remembered += ledger.EscalationWindow
	}
	return block
}

func (lk ledgerKeeper) Block(s *bucket.Set, key string) ledger.Block {
	return lk.ledger.Block(KeyOf(s, key), lk.store.Timestamp)
}

func (lk ledgerKeeper) SetBlock(s *bucket.Set, key string, block ledger.Block) bool {
	k := KeyOf(s, key)
	if !lk.ledger.HasBlock(k) && !lk.store.HasMemory(s, ledger.RecordBytes(key)) {
		return false
	}
	lk.ledger.SetBlock(k, lk.store.Timestamp, block)
	return true
}

func (lk ledgerKeeper) Unblock(s *bucket.Set, key string) { lk.ledger.Unblock(KeyOf(s, key)) }
