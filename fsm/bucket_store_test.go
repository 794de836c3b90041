package fsm

import (
	"encoding/binary"
	"runtime"
	"testing"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/store"
	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/internal/wire"
)

func TestACorruptBucketIsReplaced(t *testing.T) {
	set := testSet("p", 1, 1, second, 5)
	const key = "k"
	const offTimestamp, offWords, levels = 4, 13, 15 + len(key) // see table.Record
	put32, put64 := binary.LittleEndian.PutUint32, binary.LittleEndian.PutUint64
	for _, tt := range []struct {
		name   string
		damage func(r []byte)
		want   string // the reason in metrics
	}{
		{"an unknown set", func(r []byte) { put32(r, 99) }, "bad_set"},
		{"a size that doesn't match the set", func(r []byte) { r[offWords] = 5 << 4 }, "bad_set"},
		{"a stamp ahead of the log", func(r []byte) { put64(r[offTimestamp:], 1<<40) }, "future_stamp"},
		{"more tokens than the burst", func(r []byte) { put64(r[levels:], 6) }, "bad_tokens"},
		{"too large a debt", func(r []byte) { put64(r[levels:], 1<<63) }, "bad_tokens"},
		{"a whole token in the fraction", func(r []byte) { put64(r[levels+8:], second) }, "bad_fraction"},
		{"more than full", func(r []byte) { put64(r[levels:], 5); put64(r[levels+8:], 1) }, "bad_fraction"},
	} {
		for _, found := range []string{"by a take", "by a tick", "by a stale peek"} {
			t.Run(tt.name+" found "+found, func(t *testing.T) {
				r := newRig(t)
				r.applyOp(1, set, take(key, 3))
				stored := r.m.store.Sets.Get(0)
				tt.damage(r.m.store.Table(store.Buckets).Edit(r.m.store.Find(stored, key, stored.BucketHashOf(key))))
				wantNoSnapshot(t, r.m)
				want := map[string]uint64{tt.want: 1}
				switch found {
				case "by a take":
					testutil.Equal(t, "a take of the burst", r.applyOp(1, set, take(key, 5)).Status, wire.StatusAllowed)
				case "by a tick":
					r.apply(EncodeTick(1 + store.SweepGrace))
				case "by a stale peek":
					want = nil // it only reads
					testutil.Equal(t, "tokens", stalePeek(r.m, set, key).Limits[0].Remaining, 5)
				}
				for reason, n := range r.m.Stats().Corrupt {
					name := Corruption(reason).String()
					testutil.Equal(t, "buckets replaced for "+name, n, want[name])
				}
			})
		}
	}
}

// An edit that adds a limit makes each record larger. The old ones die, so the table is compacted on the way.
func TestBucketsKeepTheirTokensWhenTheyGrow(t *testing.T) {
	const batches, keys = 3, api.MaxBatch
	r := newRig(t)
	for taken, set := range []*policy.Set{
		testSet("p", 1, 1, day, 9), testSet("p", 2, 1, day, 9, 1, day, 9), testSet("p", 3, 1, day, 9),
	} {
		for n := range batches {
			results, _ := r.applyBatch(0, takesOf(keys, 1, func(i int) string { return userKey(n*keys + i) }), set)
			for i, res := range results {
				if got, want := res.Limits[0].Remaining, int64(8-taken); got != want {
					t.Fatalf("revision %d: key %d has %d tokens left, want %d", set.Revision, n*keys+i, got, want)
				}
			}
		}
	}
	testutil.Equal(t, "buckets", r.m.Stats().Buckets, 2*batches*keys) // and the parked second limit
}

func TestABucketTakesLittleMemory(t *testing.T) {
	const keys = 200_000
	before := heapBytes()
	w := newWorkload(t, keys, 1, 0)
	each := float64(heapBytes()-before)/keys - float64(len("user:00000000"))
	t.Logf("%.1f bytes per bucket, excluding its key", each)
	if each > 64 {
		t.Fatalf("a bucket takes %.1f bytes excluding its key, want at most 64", each)
	}
	runtime.KeepAlive(w)
}
