package fsm

import (
	"encoding/binary"
	"io"
	"runtime"
	"strings"
	"testing"

	"github.com/rlstore/rlstore/internal/wire"
)

func TestACorruptBucketIsReplaced(t *testing.T) {
	set := testSet("p", 1, 1, second, 5)
	const key = "k"
	const offStamp, offWords, levels = 4, 14, 15 + len(key) // see table.Record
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
				stored := r.m.sets.get(0)
				tt.damage(r.m.table.Edit(r.m.findRecord(stored, key, stored.hashOf(key))))
				c := r.m.Capture()
				if _, err := c.WriteTo(io.Discard); err == nil {
					t.Fatal("there is a snapshot with a damaged bucket")
				}
				c.Release()
				want := tt.want
				switch found {
				case "by a take":
					if res := r.applyOp(1, set, take(key, 5)); res.Status != wire.StatusAllowed {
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
