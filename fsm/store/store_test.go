package store_test

import (
	"fmt"
	"testing"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/bucket"
	"github.com/rlstore/rlstore/fsm/header"
	"github.com/rlstore/rlstore/fsm/holds"
	"github.com/rlstore/rlstore/fsm/internal/shardtest"
	"github.com/rlstore/rlstore/fsm/internal/table"
	"github.com/rlstore/rlstore/fsm/store"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/internal/wire"
	"github.com/rlstore/rlstore/internal/wire/codec"
)

// take charges a key, and stores its bucket.
func take(s *shardtest.Shard, e bucket.Edition, key string, cost int64) {
	b := s.Bucket(e, key)
	shardtest.Charge(b, cost)
	s.Put(b)
	if b.Set.Pooled {
		s.PutPool(b)
	}
}

func TestABucketRefillsWhileItIsStoredAndIsSweptOnceItIsFull(t *testing.T) {
	s := shardtest.New(header.Newest)
	e := s.Limits(1, shardtest.Tokens("a", 10))
	take(s, e, "k", 10)

	s.Timestamp = shardtest.Hour - 1
	s.Sweep(100)
	testutil.Equal(t, "tokens just before the hour", s.Bucket(e, "k").Left(0), 9)

	s.Timestamp = shardtest.Hour
	s.Sweep(100)
	s.Sets.RemoveUnused()
	testutil.Equal(t, "buckets", s.Len(), 0)
	testutil.Equal(t, "sets", s.Sets.Len(), 0)
	testutil.Equal(t, "memory", s.UsedMemory(), 0)
}

func TestAHoldKeepsItsBucketAndItsCallersMemory(t *testing.T) {
	s := shardtest.New(header.Newest)
	e := s.Limits(1, shardtest.Tokens("a", 10))
	take(s, e, "k", 1)
	h := &bucket.Hold{Entry: holds.Entry{Bucket: e.Set.NameOf("k"), Cost: 1}, Edition: e, Kind: wire.Reserve}
	s.AddHold(h)
	s.Timestamp = shardtest.Hour
	s.Sweep(100)
	testutil.Equal(t, "buckets with the hold", s.Len(), 1)
	testutil.Equal(t, "its memory", s.CallerMemory.Used(), store.HoldBytes("k", ""))

	s.RemoveHold(h)
	s.Sweep(100)
	testutil.Equal(t, "buckets without it", s.Len(), 0)
	testutil.Equal(t, "its memory afterwards", s.CallerMemory.Used(), 0)
}

func TestKeysShareTheirPoolButNotTheirOwnLimits(t *testing.T) {
	s := shardtest.New(header.Newest)
	e := s.Intern(wire.LimitSet{Limits: []wire.Limit{shardtest.Tokens("a", 10), shardtest.Tokens("pool", 15)}, PoolLimits: 1})
	take(s, e, "ann", 6)
	take(s, e, "bob", 2)
	b := s.Bucket(e, "ann")
	testutil.Equal(t, "tokens left", [2]int64{b.Left(0), b.Left(1)}, [2]int64{4, 7})
}

func TestALimitThatComesBackGetsItsParkedLevel(t *testing.T) {
	s := shardtest.New(header.Newest)
	a, b := shardtest.Window("a", 10), shardtest.Window("b", 10)
	take(s, s.Limits(1, a, b), "k", 7)
	take(s, s.Limits(2, a), "k", 1)
	testutil.Equal(t, "parked levels", s.Table(store.Parked).Len(), 1)

	both := s.Limits(3, a, b)
	take(s, both, "k", 1)
	back := s.Bucket(both, "k")
	testutil.Equal(t, "tokens left", [2]int64{back.Left(0), back.Left(1)}, [2]int64{1, 2})
	testutil.Equal(t, "parked levels afterwards", s.Table(store.Parked).Len(), 0)
}

func TestAPolicyLeavesRoomForOthers(t *testing.T) {
	s := shardtest.New(header.Newest)
	s.MemoryLimit = 100_000
	greedy := s.Limits(1, shardtest.Tokens("a", 10))
	for i := 0; !s.NeedsOverflowBucket(s.Bucket(greedy, fmt.Sprint(i))); i++ {
		take(s, greedy, fmt.Sprint(i), 1)
	}
	testutil.Between(t, "memory", s.UsedMemory(), 49_000, 50_000)
	testutil.Equal(t, "a stored key overflows", s.NeedsOverflowBucket(s.Bucket(greedy, "0")), false)
	other := s.Intern(wire.LimitSet{Policy: "other", Limits: []wire.Limit{shardtest.Tokens("a", 10)}})
	testutil.Equal(t, "another policy has room", s.HasRoom(other.Set, "k"), true)

	source := greedy.Set.Source()
	source.IsNamed = true
	named := s.Intern(source)
	for i := 0; i < 10_000 && s.HasRoom(named.Set, fmt.Sprint("named", i)); i++ {
		take(s, named, fmt.Sprint("named", i), 1)
	}
	testutil.Between(t, "memory with named keys", s.UsedMemory(), 99_000, 100_000)
}

func TestDividingMovesTheMemoryWithTheRecords(t *testing.T) {
	from, to := shardtest.New(header.Newest), shardtest.New(header.Newest)
	limit := shardtest.Tokens("a", 10)
	const twice = bucket.PoolKey // the plan leaves shared buckets undecided
	for _, key := range []string{"stays", "moves", twice} {
		take(from, from.Limits(1, limit), key, 3)
	}
	from.Plan(func(slot uint16) bool { return slot == api.Slot("moves") })
	done := to.Sets.KeepIDs(&from.Sets)
	from.Divide(store.Buckets, to.Store, func(*bucket.Set, table.Record) table.Fate { return table.IsCopied })
	done()
	for key, want := range map[string][2]int64{"stays": {7, 10}, "moves": {10, 7}, twice: {7, 7}} {
		got := [2]int64{from.Bucket(from.Limits(1, limit), key).Left(0), to.Bucket(to.Limits(1, limit), key).Left(0)}
		testutil.Equal(t, key, got, want)
	}
	testutil.Equal(t, "keys", to.Sizes()["p"].Keys, 1)
	testutil.Equal(t, "sizes", to.Sizes()["p"], from.Sizes()["p"])
}

func TestACaptureKeepsTheBucketsAsTheyWere(t *testing.T) {
	s := shardtest.New(header.Newest)
	limit := shardtest.Tokens("a", 10)
	take(s, s.Limits(5, limit), "k", 3)
	c := s.Capture()
	defer c.Release()
	take(s, s.Limits(6, limit), "k", 3)

	loaded := shardtest.New(header.Newest)
	reader := store.Reader{Store: loaded.Store}
	for _, set := range c.NumberSets() {
		testutil.Must(t, reader.ReadSet(set.Encoded, set.Format))
	}
	testutil.Must(t, c.WriteRecords(store.Buckets, func(item []byte) {
		var b bucket.Bucket
		testutil.Equal(t, "valid", reader.ReadRecord(codec.NewReader(item), store.Buckets, &b), true)
		loaded.PutRecord(store.Buckets, &b)
	}))
	b := loaded.Bucket(loaded.Limits(1, limit), "k")
	testutil.Equal(t, "tokens", b.Left(0), 7)
	testutil.Equal(t, "revision", b.Revision, 5)
}
