package fsm

import (
	"fmt"
	"strings"

	"github.com/rlstore/rlstore/fsm/algorithm"
	"github.com/rlstore/rlstore/fsm/internal/table"
	"github.com/rlstore/rlstore/fsm/ledger"
	"github.com/rlstore/rlstore/internal/wire"
)

// Formats 1 to 3 have no ledger. They store tallies, blocks and warnings as hidden buckets, whose sets describe them in
// the name of their policy. format3_convert.go moves them to the ledger.

// beforeLedger is the part of a set that only formats 1 to 3 use.
type beforeLedger struct {
	ownRevision uint64      // the revision in its encoding
	keeps       []keptLimit // see keepsOf
	blocks      *limitSet   // finds the blocks of its keys; nil without block_for
	warningSets []string    // by limit: the encoded set of its warnings

	// For sets of hidden buckets.
	owner    string       // of tallies or blocks: the keyspace of their policy
	block    ledger.Block // of blocks, without Remembered
	tally    *tallyInfo   // nil unless its records are tallies
	hashSalt uint32       // gives the tallies of each window other hashes than their buckets
}

// decodeBeforeLedger completes a set of formats 1 to 3.
func (s *limitSet) decodeBeforeLedger(set *wire.LimitSet) {
	s.ownRevision, s.keeps = set.Revision, keepsOf(set, s.format)
	if s.warnings != nil {
		s.warningSets = make([]string, len(set.Limits))
		for _, w := range s.warnings {
			s.warningSets[w.limit] = encodeWarningSet(set, &set.Limits[w.limit])
		}
	}
	if len(s.blockForMS) > 0 {
		s.blocks = s.newBlockProbe()
	}
	s.becomeTallySet()
	if owner, ok := strings.CutPrefix(s.policyName, blockMark); ok && s.format >= 3 && len(s.limits) > 0 {
		s.owner = owner
		_, _ = fmt.Sscanf(s.limitNames[0], blockName, &s.block.Number, &s.block.MS, &s.block.Shadow)
	}
}

// hiddenAccount reports whether the records of s are hidden buckets, and whose they are.
func (st *state) hiddenAccount(s *limitSet) (a ledger.Account, hidden bool) {
	if s.owner != "" {
		a.Policy, a.Pooled = strings.CutSuffix(s.owner, poolMark)
		return a, true
	}
	a.Policy, _, hidden = strings.Cut(s.policyName, warningMark)
	a.Pooled = hidden && st.sets.memory[a.Policy+poolMark] != nil // a key's warnings follow it to the pool's shard
	return a, hidden
}

// A block is a token bucket that lacks a token for each millisecond until the block can be forgotten.
const (
	// blockMark begins the policy name of every set of blocks, and the keyspace of their policy follows. No other name
	// has control characters there.
	blockMark = "\x03"
	blockName = "%d %d %t" // of the set's limit
)

// newBlockProbe returns a set that is only good for finding the blocks of s.
func (s *limitSet) newBlockProbe() *limitSet {
	return &limitSet{keyspace: blockMark + s.keyspace, nameHash: table.HashOfPolicy(blockMark + s.keyspace)}
}

func (m *Machine) findHiddenBlock(s *limitSet, key string) ledger.Block {
	var b bucket
	place := m.findRecord(s.blocks, key, s.blocks.bucketHashOf(key))
	if !place.Found || b.unpack(m.table.Get(place), &m.sets, m.stamp) != Intact {
		return ledger.Block{}
	}
	return b.asBlock(m.moment())
}

// asBlock returns the block that a hidden bucket stands for.
func (b *bucket) asBlock(now algorithm.Moment) ledger.Block {
	b.advance(now)
	block := b.set.block
	if block.Remembered = b.untilFresh(0); block.Remembered == 0 || block.Number < 0 {
		block.Number = 0
	}
	return block
}

// startHiddenBlock returns the nanoseconds until the block ends, or 0 if there is no room for it.
func (m *Machine) startHiddenBlock(owner *limitSet, key string, block ledger.Block) uint64 {
	name := fmt.Sprintf(blockName, block.Number, block.MS, block.Shadow)
	countdown := []wire.Limit{{Name: name, Rate: 1, PerNS: millisecond, Burst: algorithm.MaxBurst}}
	encoded := wire.AppendLimitSet(nil, &wire.LimitSet{Policy: blockMark + owner.keyspace, Limits: countdown})
	e := m.sets.mustIntern(string(encoded), m.format)
	b := &bucket{key: key, place: m.findRecord(e.set, key, e.set.bucketHashOf(key))}
	b.init(e, m.moment())
	if m.needsOverflowBucket(b) {
		return 0
	}
	b.charge(uniformPrice(int64(block.Remembered/millisecond)), 0)
	m.storeKeyAndWarn(b)
	return block.Remaining()
}

func (m *Machine) endHiddenBlock(s *limitSet, key string) {
	if m.format == 3 {
		blocks := s.newBlockProbe()
		m.deleteRecord(&bucket{place: m.findRecord(blocks, key, blocks.bucketHashOf(key))})
	}
}

// A warning takes the only token of a bucket that has the limit's window.

// warningMark is part of the policy name of every hidden warning bucket. No real name contains it.
const warningMark = " warns of "

func encodeWarningSet(set *wire.LimitSet, l *wire.Limit) string {
	name := fmt.Sprintf("%s%s%s %d", set.Policy, warningMark, l.Name, l.Burst)
	once := wire.LimitSet{Policy: name, Limits: []wire.Limit{{Rate: 1, Burst: 1, PerNS: l.PerNS}}}
	if l.Algorithm.Traits().Calendar {
		once.Limits[0].Algorithm, once.Limits[0].StartsOn, once.Zone = l.Algorithm, l.StartsOn, set.Zone
	}
	return string(wire.AppendLimitSet(nil, &once))
}

func (m *Machine) claimHiddenWarning(s *limitSet, i int, key string) bool {
	e := m.sets.mustIntern(s.warningSets[i], m.format)
	var once bucket
	m.loadBucket(&once, e, key, e.set.bucketHashOf(key))
	if !once.allows(uniformPrice(1)) || m.needsOverflowBucket(&once) {
		return false
	}
	once.charge(uniformPrice(1), 0)
	m.storeKeyAndWarn(&once)
	return true
}
