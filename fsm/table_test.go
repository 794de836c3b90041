package fsm

import (
	"encoding/binary"
	"fmt"
	"io"
	"runtime"
	"strings"
	"testing"

	"github.com/rlstore/rlstore/api"
)

// TestTheTableIsCompacted adds, deletes and resizes buckets. Their number stays the same.
func TestTheTableIsCompacted(t *testing.T) {
	r := newRig(t)
	one, two := testSet("p", 1, 1, second, 5), testSet("p", 1, 1, second, 5, 1, second, 5)
	const keys = 20_000
	for round := range 12 {
		for i := 0; i < keys; i += 1000 {
			var b api.Batch
			for k := range 1000 {
				b.Add(take(fmt.Sprint(round, "/", i+k), 1))
				if round > 0 {
					b.Add(api.Op{Kind: api.Reset, Key: fmt.Sprint(round-1, "/", i+k)})
				}
			}
			r.applyBatch(0, &b, one)
			var grow api.Batch
			for k := range 1000 {
				grow.Add(take(fmt.Sprint(round, "/", i+k), 1))
			}
			r.applyBatch(0, &grow, two)
		}
	}
	if n := r.m.Stats().Buckets; n != keys {
		t.Fatalf("%d buckets, want %d", n, keys)
	}
	live := keys * recordSize(len("11/19999"), 4)
	pages := 0
	for i := range r.m.table.stripes {
		pages += len(r.m.table.stripes[i].pages)
	}
	// A quarter may be dead. Besides, each stripe may have a dead page and a half full one.
	if most := live*4/3 + stripes*2*pageSize; pages*pageSize > most {
		t.Fatalf("%d bytes of pages for %d bytes of records, want at most %d", pages*pageSize, live, most)
	}
	for i := range keys {
		res := r.applyOp(0, two, api.Op{Kind: api.Peek, Key: fmt.Sprint(11, "/", i)})
		if res.Limits[0].Remaining != 3 || res.Limits[1].Remaining != 4 {
			t.Fatalf("bucket %d has %+v left, want 3 and 4 tokens", i, res.Limits)
		}
	}
}

func TestACorruptBucketIsReplaced(t *testing.T) {
	set := testSet("p", 1, 1, second, 5)
	const key = "k"
	levels := recordHead + len(key)
	put32, put64 := binary.LittleEndian.PutUint32, binary.LittleEndian.PutUint64
	for _, tt := range []struct {
		name   string
		damage func(r []byte)
		want   Corruption
	}{
		{"an unknown set", func(r []byte) { put32(r, 99) }, badSet},
		{"a size that doesn't match the set", func(r []byte) { r[offWords] = 4 }, badSet},
		{"a stamp ahead of the log", func(r []byte) { put64(r[offStamp:], 1<<40) }, futureStamp},
		{"more tokens than the burst", func(r []byte) { put64(r[levels:], 6) }, badTokens},
		{"too large a debt", func(r []byte) { put64(r[levels:], 1<<63) }, badTokens},
		{"a whole token in the fraction", func(r []byte) { put64(r[levels+8:], second) }, badFraction},
		{"a fraction above a full bucket", func(r []byte) { put64(r[levels:], 5); put64(r[levels+8:], 1) }, badFraction},
	} {
		for _, found := range []string{"by a take", "by a tick", "by a stale peek"} {
			t.Run(tt.name+" found "+found, func(t *testing.T) {
				r := newRig(t)
				r.applyOp(1, set, take(key, 3))
				for i := range r.m.table.stripes {
					if s := &r.m.table.stripes[i]; len(s.pages) > 0 {
						tt.damage(s.pages[0].buf[:])
					}
				}
				c := r.m.Capture()
				if _, err := c.WriteTo(io.Discard); err == nil {
					t.Fatal("there is a snapshot with a damaged bucket")
				}
				c.Release()
				want := tt.want
				switch found {
				case "by a take":
					if res := r.applyOp(1, set, take(key, 5)); res.Status != api.StatusAllowed {
						t.Fatalf("got %+v, want a fresh bucket to allow the take", res)
					}
				case "by a tick":
					r.apply(EncodeTick(1))
				case "by a stale peek":
					want = Intact // it only reads
					res, _ := decodeReply(t, r.m.StalePeek(peek(key), set))
					if res[0].Limits[0].Remaining != 5 {
						t.Fatalf("got %+v, want a fresh bucket with 5 tokens", res[0])
					}
				}
				resets := [CorruptionKinds]uint64{}
				if want != Intact {
					resets[want] = 1
				}
				if st := r.m.Stats(); st.Corrupt != resets {
					t.Fatalf("got resets %v, want %v", st.Corrupt, resets)
				}
			})
		}
	}
}

func TestEveryReasonHasAName(t *testing.T) {
	for r := range CorruptionKinds {
		if name := r.String(); name == "" || strings.ToLower(name) != name {
			t.Errorf("reason %d is named %q, want a lowercase name", r, name)
		}
	}
}

func TestABucketTakesLittleMemory(t *testing.T) {
	const keys = 200_000
	heap := func() uint64 {
		runtime.GC()
		var m runtime.MemStats
		runtime.ReadMemStats(&m)
		return m.HeapAlloc
	}
	before := heap()
	w := newWorkload(t, keys, 1, 0)
	each := float64(heap()-before)/keys - float64(len("user:00000000"))
	t.Logf("%.1f bytes per bucket, excluding its key", each)
	if each > 64 {
		t.Fatalf("a bucket takes %.1f bytes excluding its key, want at most 64", each)
	}
	runtime.KeepAlive(w)
}
