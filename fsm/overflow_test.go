package fsm

import (
	"fmt"
	"math/rand/v2"
	"strconv"
	"testing"

	"github.com/rlstore/rlstore/fsm/internal/table"
	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/internal/wire"
)

// slowSet returns a set whose buckets take a day to refill a token.
func slowSet(name string, maxKeys int64) *policy.Set {
	info := testSet(name, 1, 1, day, 5).LimitSet
	info.MaxKeys = maxKeys
	return policy.NewSet(info)
}

// hasOwnBucket takes a token, and reports whether the key got a bucket of its own.
func (r *rig) hasOwnBucket(s *policy.Set, key string) bool {
	_, reply := r.applyBatch(1, batchOf(take(key, 1)), s)
	return reply.Sets[0].Source == wire.FromStore
}

func TestAPolicyHas1024OverflowBuckets(t *testing.T) {
	const maxKeys, burst = 100, 5
	r, allowed := newRig(t), 0
	for n := range 10 {
		newKey := func(i int) string { return fmt.Sprint(n, ":", i) }
		results, _ := r.applyBatch(1, takesOf(10_000, 1, newKey), slowSet("p", maxKeys))
		for _, res := range results {
			if res.Status == wire.StatusAllowed {
				allowed++
			}
		}
	}
	testutil.Equal(t, "allowed takes", allowed, maxKeys+1024*burst)
}

// TestBucketsStayWithinTheirMemory floods a shard with random keys of several policies.
func TestBucketsStayWithinTheirMemory(t *testing.T) {
	seed := testutil.Seed(t)
	rnd := rand.New(rand.NewPCG(seed, 0))
	const limit = 4 << 20
	r := newRig(t)
	r.apply(EncodeMemoryLimit(0, limit))
	for i := range 4 {
		s := slowSet(fmt.Sprint("p", i), 0)
		before := r.m.Stats()
		// A policy whose keys were never used before always finds room.
		if !r.hasOwnBucket(s, "first") {
			t.Fatalf("the first key of policy %d got an overflow bucket", i)
		}
		for range 20 {
			b := takesOf(5000, 1, func(int) string { return fmt.Sprint(rnd.Uint64()) })
			b.Atomic = rnd.IntN(2) == 0
			r.applyBatch(1, b, s)
		}
		st := r.m.Stats()
		if st.Overflowed == before.Overflowed {
			t.Fatalf("100,000 keys of policy %d fit into %d bytes", i, limit)
		}
		free, overflow := limit-before.BucketMemory, 1024*(table.RecordSize(11, 3)+table.IndexBytes)
		if own := st.BucketMemory - before.BucketMemory; own < free/2-overflow || own > free/2+overflow {
			t.Errorf("policy %d uses %d of %d free bytes, want half", i, own, free)
		}
	}
	if got := r.m.Stats().BucketMemory; got > limit {
		t.Errorf("the buckets use %d bytes; the limit is %d", got, limit)
	}
}

func TestInventedInlineLimitsLeaveRoomForPolicies(t *testing.T) {
	const limit = 1 << 20
	r := newRig(t)
	r.apply(EncodeMemoryLimit(0, limit))
	for i := range 300 {
		b := takesOf(300, 1, strconv.Itoa)
		b.Atomic = i%2 == 0
		r.applyBatch(1, b, slowSet(fmt.Sprint("inline:", i), 0))
	}
	if own := r.hasOwnBucket(slowSet("p", 0), "k"); !own || r.m.Stats().BucketMemory > limit {
		t.Errorf("a policy found room: %t; buckets use %d of %d bytes", own, r.m.Stats().BucketMemory, limit)
	}
}

// A Redis or Envoy key keeps its bucket when its limit changes, but each new limit needs memory too.
func TestInventedLimitsForExistingKeysStayWithinTheMemory(t *testing.T) {
	const limit, keys = 1 << 20, 4000
	r := newRig(t)
	r.apply(EncodeMemoryLimit(0, limit))
	withBurst := func(burst int) *policy.Set { return testSet(wire.RedisPolicy, 0, 1, day, int64(burst)) }
	r.applyBatch(1, takesOf(keys, 1, strconv.Itoa), withBurst(5))
	for i := range keys {
		b := batchOf(take(strconv.Itoa(i), 1))
		b.Atomic = i%2 == 0
		r.applyBatch(1, b, withBurst(6+i))
	}
	const bytesPerSet = 1 << 10 // as the store estimates it
	if used := r.m.Stats().BucketMemory + r.m.store.Sizes()[wire.AdHocPrefix].Sets*bytesPerSet; used > limit+bytesPerSet {
		t.Errorf("buckets and their limits use %d of %d bytes", used, limit)
	}
	for _, key := range []string{strconv.Itoa(keys - 1), "new"} {
		if results, _ := r.applyBatch(1, batchOf(take(key, 1)), withBurst(5)); results[0].Status != wire.StatusAllowed {
			t.Errorf("key %s with the usual limit got %+v, want it allowed", key, results[0])
		}
	}
}
