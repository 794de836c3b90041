package fsm

import (
	"fmt"
	"math/rand/v2"
	"strconv"
	"testing"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/internal/wire"
)

// blockingSet returns a set with 5 tokens, one more each second, and blocks of these durations.
func blockingSet(revision uint64, blockForMS ...int64) *policy.Set {
	info := testSet("p", revision, 1, second, 5).LimitSet
	info.BlockForMS = blockForMS
	return policy.NewSet(info)
}

func withDeny(s *policy.Set) *policy.Set {
	info := s.LimitSet
	info.Action = wire.Deny
	return policy.NewSet(info)
}

func retryAfterUS(res wire.Result) uint64 { return res.Limits[res.BindingIndex].RetryAfterUS }

func TestBlocksAndTheirEscalationSurviveARestore(t *testing.T) {
	rng := rand.New(rand.NewPCG(testutil.Seed(t), 0))
	plain := blockingSet(1, 60_000, 900_000)
	for _, s := range []*policy.Set{plain, withPool(plain, 1000, second, 1000)} {
		const keys = 20
		old := newRig(t)
		old.applyBatch(0, takesOf(2*keys, 3, func(i int) string { return strconv.Itoa(i / 2) }), s)
		old.apply(EncodeTick(10 * second))
		old.restart()
		rigs, routes := restoreBackup(t, rng, old.m, 5, day, 0), must(api.EvenSlotMap(5).Table())
		restored, _ := rigs[1].m.Last()
		for _, wantUS := range []uint64{50e6, 900e6} {
			for i := range keys {
				key := strconv.Itoa(i)
				results, _ := rigs[routes[s.Slot(key)]].applyBatch(restored, batchOf(take(key, 3), take(key, 3)), s)
				testutil.Equal(t, fmt.Sprintf("the wait of key %s with %d limits", key, len(s.Limits)),
					retryAfterUS(results[1]), wantUS)
			}
			restored += 50 * second
		}
	}
}

// Blocks outlive their buckets, so they could pile up.
func TestBlocksStayWithinTheBucketMemory(t *testing.T) {
	const limit = 1 << 20
	r, s := newRig(t), blockingSet(1, 3_600_000)
	r.apply(EncodeMemoryLimit(0, limit))
	const keys = 5000 // whose buckets fit, but not with a block each
	newKey := func(i int) string { return fmt.Sprintf("%040d", i) }
	r.applyBatch(0, takesOf(keys, 5, newKey), s)
	before, blocks := r.m.Stats(), 0
	results, _ := r.applyBatch(0, takesOf(keys, 5, newKey), s)
	for _, res := range results {
		testutil.Equal(t, "the status, with or without a block", res.Status, wire.StatusDenied)
		blocks += len(res.Limits) - 1
	}
	after := r.m.Stats()
	testutil.Equal(t, "keys without a bucket", after.Overflowed, 0)
	testutil.Between(t, "blocks", blocks, 1, keys-1)
	testutil.Between(t, "bytes", after.BucketMemory, before.BucketMemory+blocks*len(newKey(0)), limit/2)
	testutil.Equal(t, "keys", r.m.CountKeys()["p"], keys)
}

// Otherwise, a caller that waits as told would get the next, longer block.
func TestABlockedAtomicBatchPassesAtItsRetryAfter(t *testing.T) {
	r, s := newRig(t), blockingSet(1, 100)
	r.applyBatch(0, batchOf(take("k", 3), take("k", 3)), s)
	b := batchOf(take("k", 2), take("k", 2))
	b.Atomic = true
	results, _ := r.applyBatch(0, b, s)
	results, _ = r.applyBatch(1000*retryAfterUS(results[0]), b, s)
	testutil.Equal(t, "the status", results[0].Status, wire.StatusAllowed)
}

func TestANodeWithAnOldCatalogDoesNotLiftBlocksOrDeny(t *testing.T) {
	for _, newer := range []*policy.Set{blockingSet(2, 60_000), withDeny(blockingSet(2))} {
		r, old := newRig(t), blockingSet(1)
		r.applyOp(0, old, take("k", 3))
		r.applyOp(0, newer, take("k", 3))
		testutil.Equal(t, "the status", r.applyOp(0, old, take("k", 1)).Status, wire.StatusDenied)
	}
}

// The overflow bucket would adopt the override, and deny other keys.
func TestADeniedKeyUsesNoOverflowBucket(t *testing.T) {
	r, s := newRig(t), slowSet("p", 1)
	r.applyOp(0, s, take("first", 1))
	for _, atomic := range []bool{false, true} {
		b := batchOf(take("k", 1))
		b.Atomic = atomic
		r.applyBatch(0, b, withDeny(s))
		testutil.Equal(t, "takes that used an overflow bucket", r.m.Stats().Overflowed, 0)
	}
}
