package legacy

import (
	"fmt"
	"strings"

	"github.com/rlstore/rlstore/fsm/algorithm"
	"github.com/rlstore/rlstore/fsm/bucket"
	"github.com/rlstore/rlstore/fsm/ledger"
	"github.com/rlstore/rlstore/fsm/store"
	"github.com/rlstore/rlstore/internal/wire"
	"github.com/rlstore/rlstore/internal/wire/formats"
)

// A block is a token bucket that lacks a token for each millisecond until the block can be forgotten.
const (
	// blockMark begins the policy name of every set of blocks, and the keyspace of their policy follows. No other name
	// has control characters there.
	blockMark = "\x03"
	blockName = "%d %d %t" // of the set's limit
)

// becomeBlockSet makes s a set of blocks, if its name says so.
func becomeBlockSet(s *bucket.Set) {
	owner, ok := strings.CutPrefix(s.Policy, blockMark)
	if !ok || len(s.Limits) == 0 {
		return
	}
	s.Owner = owner
	block := &infoOf(s).block
	_, _ = fmt.Sscanf(s.Names[0], blockName, &block.Number, &block.MS, &block.Shadow)
}

// newBlockProbe returns a set that is only good for finding the blocks of s.
func newBlockProbe(s *bucket.Set) *bucket.Set { return bucket.Probe(blockMark+s.Keyspace, false) }

// Block implements accounting.Keeper.
func (k *Keeper) Block(s *bucket.Set, key string) ledger.Block {
	blocks := infoOf(s).blocks
	place := k.store.Find(blocks, key, blocks.BucketHashOf(key))
	var b bucket.Bucket
	if !place.Found || k.store.Unpack(&b, k.store.Record(place)) != store.Intact {
		return ledger.Block{}
	}
	return asBlock(&b, k.store.Now())
}

// asBlock returns the block that a hidden bucket stands for.
func asBlock(b *bucket.Bucket, now algorithm.Moment) ledger.Block {
	b.Advance(now)
	block := infoOf(b.Set).block
	block.Remembered = b.UntilFresh(0)
	if block.Remembered == 0 || block.Number < 0 {
		block.Number = 0
	}
	return block
}

// SetBlock implements accounting.Keeper.
func (k *Keeper) SetBlock(owner *bucket.Set, key string, block ledger.Block) bool {
	name := fmt.Sprintf(blockName, block.Number, block.MS, block.Shadow)
	countdown := []wire.Limit{{Name: name, Rate: 1, PerNS: bucket.Millisecond, Burst: algorithm.MaxBurst}}
	encoded := wire.AppendLimitSet(nil, &wire.LimitSet{Policy: blockMark + owner.Keyspace, Limits: countdown})
	e := k.store.Sets.MustIntern(string(encoded), k.store.Format)
	b := &bucket.Bucket{Key: key, Place: k.store.Find(e.Set, key, e.Set.BucketHashOf(key))}
	b.Init(e, k.store.Now())
	if k.store.NeedsOverflowBucket(b) {
		return false
	}
	k.takeHidden(b, int64(block.Remembered/bucket.Millisecond))
	return true
}

// Unblock implements accounting.Keeper.
func (k *Keeper) Unblock(s *bucket.Set, key string) {
	if formats.Blocks.In(k.store.Format) {
		blocks := newBlockProbe(s)
		k.store.Delete(&bucket.Bucket{Place: k.store.Find(blocks, key, blocks.BucketHashOf(key))})
	}
}
