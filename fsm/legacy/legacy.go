// Package legacy implements the rules that only formats 1 to 3 use. Those formats have no ledger, so they store usage,
// blocks and warnings as hidden buckets, whose limit sets encode their purpose in the policy name.
//
// Nothing here may change, even if it looks like a mistake, because replicas running released versions apply the same
// logs. A shard in one of these formats uses [Keeper] as its accounting.Keeper and [DecodeSet] for its limit sets.
// [MoveToLedger] converts the hidden buckets when the shard enters format 4.
//
// The old arithmetic of single limits is in package algorithm; see [algorithm.Limit.Legacy].
package legacy

import (
	"strings"

	"github.com/rlstore/rlstore/fsm/bucket"
	"github.com/rlstore/rlstore/fsm/ledger"
	"github.com/rlstore/rlstore/fsm/store"
	"github.com/rlstore/rlstore/internal/wire/formats"
)

// Keeper keeps usage, blocks and warnings in the hidden buckets of a store.
type Keeper struct {
	store *store.Store
	tally bucket.Bucket // memory for putTally
}

// NewKeeper returns the keeper of a store, whose sets must come from [DecodeSet].
func NewKeeper(st *store.Store) *Keeper { return &Keeper{store: st} }

// setInfo is what this package adds to a set, beyond [bucket.BeforeLedger].
type setInfo struct {
	tallySets   []*bucket.Set // by limit: a cache for Keeper.tallySet
	blocks      *bucket.Set   // finds the blocks of its keys; nil without block_for
	warningSets []string      // by limit: the encoded set of its warnings

	// For sets of hidden buckets.
	block ledger.Block // of blocks, without Remembered
	tally *Tally       // of tallies, without Used
}

func infoOf(s *bucket.Set) *setInfo { return s.Private.(*setInfo) }

// DecodeSet is like [bucket.DecodeSet], but also completes the sets of formats 1 to 3.
func DecodeSet(encoded string, format uint8) (*bucket.Set, error) {
	s, err := bucket.DecodeSet(encoded, format)
	if err != nil || formats.Ledger.In(format) {
		return s, err
	}
	source := s.Source()
	info := &setInfo{warningSets: encodeWarningSets(s, &source)}
	s.Private = info
	if len(s.BlockForMS) > 0 {
		info.blocks = newBlockProbe(s)
	}
	if formats.Usage.In(format) {
		s.Keeps = keepsOf(&source)
		info.tallySets = make([]*bucket.Set, len(s.Keeps))
		becomeTallySet(s)
	}
	if formats.Blocks.In(format) {
		becomeBlockSet(s)
	}
	return s, nil
}

// HiddenAccount reports whether the records of s are hidden buckets, and whose they are.
func HiddenAccount(st *store.Store, s *bucket.Set) (a ledger.Account, hidden bool) {
	if s.Owner != "" {
		a.Policy, a.Pooled = strings.CutSuffix(s.Owner, bucket.PoolMark)
		return a, true
	}
	a.Policy, _, hidden = strings.Cut(s.Policy, warningMark)
	a.Pooled = hidden && st.Sets.HasKeyspace(a.Policy+bucket.PoolMark) // a key's warnings follow it to the pool's shard
	return a, hidden
}

// takeHidden charges a hidden bucket, and stores it.
func (k *Keeper) takeHidden(b *bucket.Bucket, tokens int64) {
	b.Set.Limits[0].Charge(&b.Levels[0], b.At, tokens, 0)
	k.store.Put(b)
}
