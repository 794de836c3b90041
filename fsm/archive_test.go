package fsm

import (
	"bytes"
	"fmt"
	"maps"
	"math/rand/v2"
	"testing"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/testutil"
	"github.com/rlstore/rlstore/policy"
)

// reloaded returns a machine for the snapshot of another one.
func reloaded(t testing.TB, m *Buckets) *Buckets {
	t.Helper()
	var file bytes.Buffer
	c := m.Capture()
	defer c.Release()
	if _, err := c.WriteTo(&file); err != nil {
		t.Fatal(err)
	}
	other := NewBuckets(m.shard)
	if err := other.Restore(&file); err != nil {
		t.Fatal(err)
	}
	return other
}

// restored restores m into a cluster with other shards, whose cluster time is stamp or later and whose time
// of day is wall. It repeats parts, and replicas come from snapshots, as in a cluster with failures.
func restored(t testing.TB, r *rand.Rand, m *Buckets, shards int, stamp uint64, wall int64) []*rig {
	t.Helper()
	slots := api.EvenSlotMap(uint32(shards))
	table, err := slots.Table()
	if err != nil {
		t.Fatal(err)
	}
	const id = 7
	rigs := make([]*rig, shards+1)
	for i := 1; i <= shards; i++ {
		rigs[i] = &rig{t: t, m: NewBuckets(uint32(i))}
		rigs[i].apply(EncodeOwn(stamp, 1, slots.Ranges))
		rigs[i].one(stamp, testSet("old", 1, 1, maxPer, 5), take(keyIn(table, i), 1)) // to be replaced
		rigs[i].apply(EncodePart(stamp, id, 0, nil))
	}
	parts := make([]int, shards+1)
	err = m.Split(table, func(shard uint32, part []byte) error {
		parts[shard]++
		for range 1 + r.IntN(2) {
			stamp += r.Uint64N(100 * second)
			rigs[shard].apply(EncodePart(stamp, id, parts[shard], part))
		}
		if r.IntN(2) == 0 {
			rigs[shard].m = reloaded(t, rigs[shard].m)
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	for i, r := range rigs[1:] {
		if got := r.m.Stats().Parts; got != parts[i+1] {
			t.Fatalf("shard %d has %d of %d parts", i+1, got, parts[i+1])
		}
		for _, entry := range [][]byte{EncodeClock(stamp, wall), EncodeRestore(stamp, id, true)} {
			r.apply(entry)
			if got := r.m.Revision(); got < id {
				t.Fatalf("a recovered catalog would continue after revision %d, and the next restore needs an id above %d", got, id)
			}
		}
	}
	return rigs
}

// keyIn returns a key that belongs to a shard.
func keyIn(table *[api.Slots]uint32, shard int) string {
	for i := 0; ; i++ {
		if k := fmt.Sprint("old", i); table[api.Slot(k)] == uint32(shard) {
			return k
		}
	}
}

// peeked returns the state of a bucket.
func peeked(t testing.TB, m *Buckets, s *policy.Set, key string) api.Result {
	t.Helper()
	res, _ := decodeReply(t, m.StalePeek(api.Op{Kind: api.Peek, Key: key}, s))
	return res[0]
}

// TestARestoredBucketDecidesLikeTheOriginal makes a random state, and restores it into clusters with other
// shards. The original stands still meanwhile.
func TestARestoredBucketDecidesLikeTheOriginal(t *testing.T) {
	seed := testutil.Seed(t)
	compared := 0
	for round := range uint64(30) {
		log := newLogMaker(seed+round, []int{5, 300, 5000}[round%3])
		log.large = round%5 == 4
		original := NewBuckets(testShard)
		index := uint64(0)
		apply := func(entry []byte) {
			index++
			if _, err := original.Apply(index, entry); err != nil {
				t.Fatal(err)
			}
		}
		all := EncodeOwn(0, 1, []api.SlotRange{{From: 0, To: api.Slots - 1, Shard: testShard}})
		for apply(all); index < 2000; {
			apply(log.entry())
		}
		apply(all)
		for _, shards := range []int{1, 2, 5} {
			rigs := restored(t, log.Rand, reloaded(t, original), shards, log.Uint64N(maxPer), original.moment().wall)
			slots, _ := api.EvenSlotMap(uint32(shards)).Table()
			for _, s := range log.sets {
				for k := range log.keys {
					key := fmt.Sprint("key", k)
					own := &set{keyspace: s.Policy}
					if known, err := newSet(string(s.Encoded)); err == nil {
						own = known
					}
					hash := own.bucketHash(api.Hash(key))
					at := original.table.find(hash, own.keyspace, key, &original.sets)
					if !at.found {
						continue // it may be a new key, or use an overflow bucket
					}
					var b bucket
					record := original.table.stripes[stripeOf(hash)].record(at.loc)
					if b.load(record, &original.sets, original.stamp) != ResetNone {
						continue
					}
					leased := original.holds.leaseCount[hash] > 0
					edited := !bytes.Equal(b.set.encoded, own.encoded)
					if edited && leased {
						continue // limits that are new since the lease don't count its tokens after a restore
					}
					compared++
					want, got := peeked(t, original, s, key), peeked(t, rigs[slots[s.Slot(key)]].m, s, key)
					if len(want.Limits) != len(got.Limits) || want.Status != got.Status {
						t.Fatalf("round %d, %d shards: %s of %s is %+v, want %+v", round, shards, key, s.Policy, got, want)
					}
					for i, w := range want.Limits {
						g := got.Limits[i]
						if leased || edited || s.Limits[i].Algorithm == api.SlidingWindow { // they refill at another time
							g.RetryAfter, g.ResetAfter = w.RetryAfter, w.ResetAfter
						}
						if g != w {
							t.Fatalf("round %d, %d shards: limit %d of %s of %s is %+v, want %+v", round, shards, i, key, s.Policy, g, w)
						}
					}
				}
			}
		}
	}
	if compared < 1000 {
		t.Errorf("only %d buckets were compared", compared)
	}
}

// A day passes between the save and the restore.
func TestARestoreGrantsNoWindowTwice(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	daily := policy.NewSet(api.SetInfo{Policy: "daily", Revision: 1, Limits: []api.LimitInfo{
		{Name: "a", Algorithm: api.FixedWindow, Rate: 10, Per: day, Burst: 10}}})
	old := newRig(t)
	noon := int64(20_000*day + day/2)
	old.apply(EncodeClock(5*second, noon))
	old.one(5*second, daily, take("k", 4))
	id := api.NewHoldID("k", [14]byte{1})
	old.one(5*second, daily, api.Op{Kind: api.Reserve, Key: "k", Cost: 3, Hold: &api.Hold{ID: id, TTL: 60_000}})

	for _, tc := range []struct {
		name              string
		wall              int64
		left, afterCancel int64
	}{
		{"the same day", noon + day/4, 3, 6},
		{"the next day", noon + day, 10, 8},
	} {
		m := restored(t, r, reloaded(t, old.m), 1, second, tc.wall)[1]
		if got := peeked(t, m.m, daily, "k").Limits[0].Remaining; got != tc.left {
			t.Errorf("%s: %d tokens are left, want %d", tc.name, got, tc.left)
		}
		now, _ := m.m.Last()
		if tc.left == 10 {
			m.one(now, daily, take("k", 2))
		}
		if res := m.one(now, daily, api.Op{Kind: api.Cancel, Hold: &api.Hold{ID: id}}); res.Status != api.StatusSettled {
			t.Fatalf("%s: the reservation is lost: %+v", tc.name, res)
		}
		if got := peeked(t, m.m, daily, "k").Limits[0].Remaining; got != tc.afterCancel {
			t.Errorf("%s: %d tokens are left after the reservation was cancelled, want %d", tc.name, got, tc.afterCancel)
		}
	}
}

func TestCountKeysIgnoresWarningBuckets(t *testing.T) {
	r := newRig(t)
	r.one(0, limitSet(api.LimitInfo{Name: "a", Rate: 10, Per: day, Burst: 10, WarnAt: 50}), take("k", 9))
	if got := r.m.Stats().Buckets; got != 2 {
		t.Fatalf("got %d buckets, want one for the key and one for its warning", got)
	}
	if got, want := r.m.CountKeys(), map[string]int{"p": 1}; !maps.Equal(got, want) {
		t.Errorf("CountKeys() = %v, want %v", got, want)
	}
}
