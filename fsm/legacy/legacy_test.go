package legacy_test

import (
	"fmt"
	"testing"

	"github.com/rlstore/rlstore/fsm/accounting"
	"github.com/rlstore/rlstore/fsm/bucket"
	"github.com/rlstore/rlstore/fsm/header"
	"github.com/rlstore/rlstore/fsm/internal/shardtest"
	"github.com/rlstore/rlstore/fsm/legacy"
	"github.com/rlstore/rlstore/fsm/store"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/internal/wire"
	"github.com/rlstore/rlstore/internal/wire/formats"
)

var _ accounting.Keeper = (*legacy.Keeper)(nil)

func format3() *shardtest.Shard { return shardtest.New(formats.Ledger.Since() - 1) }

func take(s *shardtest.Shard, e bucket.Edition, key string, cost int64) {
	b := s.Bucket(e, key)
	shardtest.Charge(b, cost)
	s.Accounts.Save(b)
	s.Accounts.Keeper().NoteChange(b, &bucket.Change{Price: bucket.Uniform(cost)})
}

// tallies returns what each key has used, by the hour of its window.
func tallies(s *shardtest.Shard) string {
	used := map[string]int64{}
	for set, rec := range s.All(store.Buckets) {
		if set.IsTally {
			t := legacy.ReadTally(set, rec)
			used[fmt.Sprintf("%q@%d", rec.Key(), t.Start/shardtest.Hour)] = t.Used
		}
	}
	return fmt.Sprint(used)
}

func TestATallyCountsWhatTheLevelWasChargedAndARefundReachesEarlierWindows(t *testing.T) {
	s := format3()
	e := s.Limits(1, shardtest.Kept("a", 10))
	take(s, e, "k", 6)
	s.Timestamp = shardtest.Hour
	take(s, e, "k", 3)
	testutil.Equal(t, "tallies", tallies(s), `map["k"@0:6 "k"@1:3]`)

	s.Accounts.Keeper().NoteChange(s.Bucket(e, "k"), &bucket.Change{Levels: &bucket.PerLimit{-5}})
	testutil.Equal(t, "after a refund", tallies(s), `map["k"@0:4]`)

	s.Timestamp = 3 * shardtest.Hour
	s.Sweep(100)
	testutil.Equal(t, "once the window is no longer kept", tallies(s), "map[]")
}

func TestTheOverflowTallyCountsWhatHasNoRoom(t *testing.T) {
	s := format3()
	e := s.Limits(1, shardtest.Kept("a", 10))
	take(s, e, "first", 1)
	s.MemoryLimit = 1
	take(s, e, "second", 2)
	take(s, e, "third", 3)
	testutil.Equal(t, "tallies", tallies(s), `map["\x00"@0:5 "first"@0:1]`)
}

func TestHiddenBucketsMoveToTheLedger(t *testing.T) {
	s := format3()
	l := shardtest.Kept("a", 10)
	l.WarnAt = 50
	set := wire.LimitSet{Limits: []wire.Limit{l}, BlockForMS: []int64{1000}}
	old := s.Intern(set)
	take(s, old, "k", 6)
	s.Accounts.StartBlock(old.Set, "k")
	testutil.Equal(t, "records in format 3", s.Len(), 4)

	s.Format = header.Newest
	legacy.MoveToLedger(s.Store, s.Ledger)
	s.Sets.Upgrade(s.Format)
	e := s.Intern(set)
	testutil.Equal(t, "records afterwards", s.Len(), 1)
	testutil.Equal(t, "row", s.Ledger.Used(accounting.KeyOf(e.Set, "k"), "a", 0), 6)
	testutil.Equal(t, "block", s.Accounts.BlockedFor(shardtest.Op(e, wire.Op{Kind: wire.Take, Key: "k"}), e.Set), shardtest.Second)
	take(s, e, "k", 1)
	testutil.Equal(t, "warnings", len(s.Warnings), 1)
}
