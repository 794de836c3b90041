package fsm

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/internal/table"
	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/testutil"
	"github.com/rlstore/rlstore/internal/wire"
)

// slowSet returns a set whose buckets take a day to refill a token.
func slowSet(name string, maxKeys int64) *policy.Set {
	info := testSet(name, 1, 1, 24*3600*second, 5).SetInfo
	info.MaxKeys = maxKeys
	return policy.NewSet(info)
}

// statusAndSource applies an operation, and returns its status and source.
func (r *rig) statusAndSource(stamp uint64, s *policy.Set, op wire.Op) (wire.Status, string) {
	r.t.Helper()
	res, reply := r.applyBatch(stamp, batchOf(op), s)
	return res[0].Status, reply.Sets[res[0].Set].SourceName()
}

func TestKeysBeyondTheMaximumShareOverflowBuckets(t *testing.T) {
	r := newRig(t)
	s := slowSet("p", 100)
	for i := range 100 {
		if _, source := r.statusAndSource(1, s, take(fmt.Sprint("old", i), 1)); source != api.SourceStore {
			t.Fatalf("key %d of 100 got the source %s, want its own bucket", i, source)
		}
	}
	var allowed int
	for i := range 100_000 {
		status, source := r.statusAndSource(1, s, take(fmt.Sprint("new", i), 1))
		if source != api.SourceOverflow {
			t.Fatalf("key %d beyond the maximum got the source %s, want an overflow bucket", i, source)
		}
		if status == wire.StatusAllowed {
			allowed++
		}
	}
	if allowed != 5*1024 {
		t.Errorf("the overflow buckets allowed %d takes; want the burst of each, %d", allowed, 5*1024)
	}
	for i := range 100 { // the old keys have their own 4 tokens
		key := fmt.Sprint("old", i)
		for n := range 5 {
			status, source := r.statusAndSource(1, s, take(key, 1))
			if source != api.SourceStore || (status == wire.StatusAllowed) != (n < 4) {
				t.Fatalf("take %d of %s has status %d and source %s", n, key, status, source)
			}
		}
	}
	// Once buckets are full, there is room for new keys.
	const week = 7 * 24 * 3600 * second
	r.apply(EncodeTick(week))
	if _, source := r.statusAndSource(week, s, take("new1", 1)); source != api.SourceStore {
		t.Errorf("a new key got the source %s after the old buckets were full again", source)
	}
}

// TestBucketsStayWithinTheirMemory floods a shard with random keys of several policies.
func TestBucketsStayWithinTheirMemory(t *testing.T) {
	seed := testutil.Seed(t)
	rnd := rand.New(rand.NewPCG(seed, 0))
	const limit = 4 << 20
	r := newRig(t)
	r.apply(EncodeMemory(0, limit))
	for i := range 4 {
		s := slowSet(fmt.Sprint("p", i), 0)
		before := r.m.Stats()
		// A policy whose keys were never used before always finds room.
		if _, source := r.statusAndSource(1, s, take("first", 1)); source != api.SourceStore {
			t.Fatalf("the first key of policy %d got the source %s, want its own bucket", i, source)
		}
		for range 20 {
			b := wire.Batch{Atomic: rnd.IntN(2) == 0}
			for range 5000 {
				b.Add(take(fmt.Sprint(rnd.Uint64()), 1))
			}
			r.applyBatch(1, &b, s)
		}
		st := r.m.Stats()
		if st.Overflowed == before.Overflowed {
			t.Fatalf("100,000 keys of policy %d fit into %d bytes", i, limit)
		}
		free, overflow := limit-before.Memory, 1024*(table.RecordSize(11, 2)+indexBytes)
		if own := st.Memory - before.Memory; own < free/2-overflow || own > free/2+overflow {
			t.Errorf("policy %d uses %d of %d free bytes, want half", i, own, free)
		}
	}
	if got := r.m.Stats().Memory; got > limit {
		t.Errorf("the buckets use %d bytes; the limit is %d", got, limit)
	}
}

func TestInventedInlineLimitsLeaveRoomForPolicies(t *testing.T) {
	const limit = 1 << 20
	r := newRig(t)
	r.apply(EncodeMemory(0, limit))
	for i := range 300 {
		b := wire.Batch{Atomic: i%2 == 0}
		for key := range 300 {
			b.Add(take(fmt.Sprint(key), 1))
		}
		r.applyBatch(1, &b, slowSet(fmt.Sprint("inline:", i), 0))
	}
	if _, source := r.statusAndSource(1, slowSet("p", 0), take("k", 1)); source != api.SourceStore || r.m.Stats().Memory > limit {
		t.Errorf("a policy got the source %s, and buckets use %d of %d bytes", source, r.m.Stats().Memory, limit)
	}
}
