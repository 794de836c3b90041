package fsm

import (
	"bytes"
	"fmt"
	"maps"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/bucket"
	"github.com/rlstore/rlstore/fsm/header"
	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/internal/wire"
)

// restoreBackup restores m into a new cluster, and returns a rig for each shard, indexed by shard number. The
// cluster's time starts at timestamp, and its time of day is wall. To simulate failures, it randomly repeats
// chunks and restarts replicas.
func restoreBackup(t testing.TB, rng *rand.Rand, m *Machine, shards int, timestamp uint64, wall int64) []*rig {
	t.Helper()
	slots := api.EvenSlotMap(uint32(shards))
	table := must(slots.Table())
	const id = 7
	rigs := make([]*rig, shards+1)
	for i := 1; i <= shards; i++ {
		rigs[i] = &rig{t: t, m: New(uint32(i), Options{})}
		own := EncodeSlots(timestamp, 1, slots.Ranges)
		header.SetFormat(own, header.Newest)
		rigs[i].apply(own)
		rigs[i].applyOp(timestamp, testSet("old", 1, 1, maxPer, 5), take(keyIn(table, i), 1)) // to be replaced
		rigs[i].apply(EncodeRestoreChunk(timestamp, id, 0, nil))
	}
	chunks := make([]int, shards+1)
	err := m.Split(table, func(shard uint32, chunk []byte) error {
		chunks[shard]++
		for range 1 + rng.IntN(2) {
			timestamp += rng.Uint64N(100 * second)
			rigs[shard].apply(EncodeRestoreChunk(timestamp, id, chunks[shard], chunk))
		}
		if rng.IntN(2) == 0 {
			rigs[shard].m = cloneMachine(t, rigs[shard].m)
		}
		return nil
	})
	testutil.Must(t, err)
	for i, r := range rigs[1:] {
		if got := r.m.Stats().RestoreChunks; got != chunks[i+1] {
			t.Fatalf("shard %d has %d of %d chunks", i+1, got, chunks[i+1])
		}
		for _, entry := range [][]byte{EncodeClock(timestamp, wall), EncodeRestoreEnd(timestamp, id, true)} {
			r.apply(entry)
			if got := r.m.NewestCatalogRevision(); got < id {
				t.Fatalf("got revision %d, so a recovered catalog could reuse the restore id %d", got, id)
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

// TestARestoredBucketDecidesLikeTheOriginal makes a random state, and restores it into clusters with
// different numbers of shards. No time passes for the original.
func TestARestoredBucketDecidesLikeTheOriginal(t *testing.T) {
	seed := testutil.Seed(t)
	compared, rounds := 0, testutil.SoakRounds(5, 15)
	for round := uint64(0); round < rounds || compared < 1000 && round < 200; round++ { // some seeds leave few buckets
		log := newLogMaker(seed+round, []int{5, 300, 5000}[round%3])
		log.large, log.format5 = round%5 == 4, true
		log.format8 = round%2 == 1
		r := newRig(t)
		for r.index < 2000 {
			r.apply(log.entry())
		}
		r.apply(ownAllSlots(header.Newest))

		for _, shards := range []int{1, 2, 5} {
			t.Run(fmt.Sprintf("round %d, %d shards", round, shards), func(t *testing.T) {
				rigs := restoreBackup(t, log.Rand, cloneMachine(t, r.m), shards, log.Uint64N(maxPer), r.m.store.Now().Wall)
				routes, _ := api.EvenSlotMap(uint32(shards)).Table()
				for _, s := range log.sets {
					for k := range log.keys {
						key := fmt.Sprint("key", k)
						if compareBucket(t, r.m, rigs[routes[s.Slot(key)]].m, s, key) {
							compared++
						}
					}
				}
			})
		}
	}
	if compared < 1000 {
		t.Errorf("compared %d buckets, want at least 1000", compared)
	}
}

// Each override has custom limits, which can be much larger than its bucket.
func TestTheSizeOfAChunkIncludesItsLimits(t *testing.T) {
	r := newRig(t)
	for i := range 5000 {
		r.applyOp(1, testSet(strings.Repeat("p", 100), 1, 1, maxPer, int64(1+i)), take(fmt.Sprint(i), 1))
	}
	testutil.Must(t, r.m.Split(must(api.EvenSlotMap(1).Table()), func(_ uint32, chunk []byte) error {
		testutil.Between(t, "bytes in a chunk", len(chunk), 1, chunkBytes)
		return nil
	}))
}

// compareBucket checks that a key has the same state in both machines. It returns false if it skipped the key.
func compareBucket(t *testing.T, original, restored *Machine, s *policy.Set, key string) bool {
	st := original.store
	decoded := must(st.Sets.Decode(s.Encoded, st.Format)).Set
	where := st.Find(decoded, key, decoded.BucketHashOf(key))
	var b bucket.Bucket
	if !where.Found || st.Unpack(&b, st.Record(where)) != Intact {
		return false // the key is unused, or uses an overflow bucket
	}
	encoded, _ := wire.AppendWithRevision(nil, string(b.Set.Encoded), b.Revision)
	edited := !bytes.Equal(encoded, s.Encoded)
	got, want := stalePeek(restored, s, key), stalePeek(original, s, key)
	if len(got.Limits) != len(want.Limits) || got.Status != want.Status {
		t.Fatalf("policy %s, key %s: got %+v, want %+v", s.Policy, key, got, want)
	}
	for i, w := range want.Limits {
		g := got.Limits[i]
		if edited { // these refill at a different time
			g.RetryAfterUS, g.ResetAfterUS = w.RetryAfterUS, w.ResetAfterUS
		}
		if g != w {
			t.Fatalf("policy %s, key %s, limit %d: got %+v, want %+v", s.Policy, key, i, g, w)
		}
	}
	return true
}

// Time passes between saving a backup and restoring it.
func TestARestoreGrantsNoWindowTwice(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	daily := setOf(wire.Limit{Name: "a", Algorithm: wire.FixedWindow, Rate: 10, PerNS: day, Burst: 10})
	old := newRig(t)
	noon := int64(20_000*day + day/2)
	old.apply(EncodeClock(5*second, noon))
	old.applyOp(5*second, daily, take("k", 4))
	reserve := holdOp(wire.Reserve, "k", 1, 3)
	reserve.Hold.TTLMS = 3_600_000 // longer than the new cluster has existed, so it is still open there
	old.applyOp(5*second, daily, reserve)

	for _, tc := range []struct {
		name              string
		wall              int64
		left, afterCancel int64
	}{
		{"the same day", noon + day/4, 3, 6},
		{"the next day", noon + day, 10, 8},
	} {
		m := restoreBackup(t, r, cloneMachine(t, old.m), 1, second, tc.wall)[1]
		if got := stalePeek(m.m, daily, "k").Limits[0].Remaining; got != tc.left {
			t.Errorf("%s: %d tokens are left, want %d", tc.name, got, tc.left)
		}
		now, _ := m.m.Last()
		if tc.left == 10 {
			m.applyOp(now, daily, take("k", 2))
		}
		if res := m.applyOp(now, daily, holdOp(wire.CancelReservation, "k", 1, 0)); res.Status != wire.StatusSettled {
			t.Fatalf("%s: the reservation is lost: %+v", tc.name, res)
		}
		left := stalePeek(m.m, daily, "k").Limits[0].Remaining
		testutil.Equal(t, tc.name+": tokens left after the reservation was cancelled", left, tc.afterCancel)
	}
}

func TestCountKeysIncludesAnonymousKeysButNoWarnings(t *testing.T) {
	r := newRig(t)
	r.applyOp(0, setOf(wire.Limit{Name: "a", Rate: 10, PerNS: day, Burst: 10, WarnAt: 50}), take("k", 9))
	r.applyOp(0, testSet(api.Anonymous("p"), 1, 1, day, 5), take("k", 1))
	testutil.Equal(t, "buckets, including one for the warning", r.m.Stats().Buckets, 3)
	if got, want := r.m.CountKeys(), map[string]int{"p": 2}; !maps.Equal(got, want) {
		t.Errorf("CountKeys() = %v, want %v", got, want)
	}
}

func TestAPooledKeyDoesNotWarnAgainAfterARestore(t *testing.T) {
	s := policy.NewSet(wire.LimitSet{Policy: "p", Revision: 1, PoolLimits: 1, Limits: []wire.Limit{
		{Name: "key", Rate: 10, PerNS: day, Burst: 10, WarnAt: 50},
		{Name: "pool", Rate: 10, PerNS: day, Burst: 10, WarnAt: 50},
	}})
	routes, _ := api.EvenSlotMap(2).Table()
	for _, key := range []string{keyIn(routes, 1), keyIn(routes, 2)} {
		old := newRig(t)
		old.applyOp(0, s, take(key, 8))
		r := restoreBackup(t, rand.New(rand.NewPCG(1, 2)), old.m, 2, 0, 0)[routes[s.Slot(key)]]
		for _, l := range r.applyOp(0, s, take(key, 1)).Limits {
			testutil.Equal(t, "tokens left for "+key, l.Remaining, 1)
		}
		if before, after := len(old.last.Events), len(r.last.Events); before != 2 || after != 0 {
			t.Errorf("%s: got %d warnings before the restore and %d after, want 2 and 0", key, before, after)
		}
	}
}
