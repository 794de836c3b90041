package fsm

import (
	"encoding/binary"
	"fmt"
	"io"
	"slices"
	"testing"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/header"
	"github.com/rlstore/rlstore/fsm/retries"
	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/internal/wire"
)

// halveTo64 forks a single shard as 'rlstore cluster split --to 64' does, and calls doubled at 2, 4, 8 … shards.
func (f *family) halveTo64(doubled func()) {
	for size := uint16(api.Slots); len(*f) < api.MaxShards; size /= 2 {
		for from := size / 2; from < api.Slots; from += size {
			f.fork(0, from, from+size/2-1)
		}
		doubled()
	}
}

// size returns the memory of the saved answers in all shards, and the size of their snapshots.
func (f family) size() (memory, disk int) {
	for _, r := range f {
		c := r.m.Capture()
		memory, disk = memory+r.m.Stats().CallerMemory, disk+int(must(c.WriteTo(io.Discard)))
		c.Release()
	}
	return memory, disk
}

func numbered(b *wire.Batch, prefix string, session, seq int) *wire.Batch {
	b.Session = wire.Session{Seq: uint64(seq)}
	binary.BigEndian.PutUint64(b.Session.ID[8:], uint64(session))
	copy(b.Session.ID[:], prefix)
	return b
}

func nthKey(i int) string { return fmt.Sprint("k", i%1000) }

func takeWithID(i int) wire.Op {
	return wire.Op{Kind: wire.Take, Key: nthKey(i), Cost: 1, RequestID: fmt.Sprintf("%032d", i)}
}

func hundredTakes(first int) *wire.Batch {
	return takesOf(100, 1, func(i int) string { return nthKey(first + i) })
}

// fillers are the ways to fill a shard before a split. Each function returns the ith batch.
var fillers = []struct {
	name    string
	batch   func(i int) *wire.Batch
	percent int // of the memory and the disk of one shard that 64 may need, besides their bare sessions
	bare    int // sessions without a reply that a shard may have on top
}{
	{"request ids", func(i int) *wire.Batch { return batchOf(takeWithID(i)) }, 100, 0},
	{"settled reservations", func(i int) *wire.Batch {
		return batchOf(holdOp(wire.Reserve, nthKey(i), i, 1), holdOp(wire.CancelReservation, nthKey(i), i, 0))
	}, 100, 0},
	{"sessions of one take", func(i int) *wire.Batch { return numbered(batchOf(take(nthKey(i), 1)), "", i, 1) }, 100, 0},
	{"sessions of nodes", func(i int) *wire.Batch { return numbered(hundredTakes(i), wire.NodeSession, i, 1) }, 100, 0},
	{"sessions of 512 batches", func(i int) *wire.Batch { return numbered(hundredTakes(i), "", i/512, i%512+1) }, 103, 0},
	{"sessions of 100 keys", func(i int) *wire.Batch { return numbered(hundredTakes(i), "", i, 1) }, 115, 512},
	// The smallest sessions that every shard must know.
	{"sessions of 100 keys and then one", func(i int) *wire.Batch {
		if i%2 == 0 {
			return numbered(hundredTakes(i), "", i/2, 1)
		}
		b := numbered(batchOf(take(nthKey(i), 1)), "", i/2, 2)
		b.Session.Acked = 1
		return b
	}, 160, 512},
	// Each reply needs a session in its shard.
	{"sessions of 8 single takes", func(i int) *wire.Batch {
		return numbered(batchOf(take(nthKey(i), 1)), "", i/8, i%8+1)
	}, 240, 0},
}

// fullShard returns a shard that has some bytes for saved answers, and rejects further batches.
func fullShard(t testing.TB, bytes int, batch func(i int) *wire.Batch) family {
	set, r := testSet("p", 1, 1, day, maxBurst), newRigWithOptions(t, Options{CallerMemory: bytes})
	for i := 0; ; i++ {
		if res, _ := r.applyBatch(0, batch(i), set); res[0].Code == api.TooManyRequests {
			return family{r}
		}
	}
}

func TestASplitDividesFullMemoryAndItsSnapshots(t *testing.T) {
	for _, tc := range fillers {
		t.Run(tc.name, func(t *testing.T) {
			f := fullShard(t, 4<<20, tc.batch)
			memory, disk := f.size()
			const emptyShard = 256 // bytes of a snapshot that has only one set
			f.halveTo64(func() {
				m, d := f.size()
				bare := tc.bare * len(f)
				if m < memory || m > memory*tc.percent/100+bare*272 || d > disk*tc.percent/100+bare*44+len(f)*emptyShard {
					t.Fatalf("%d bytes of memory and %d of snapshots became %d and %d in %d shards", memory, disk, m, d, len(f))
				}
			})
		})
	}
}

// BenchmarkSplitOfFullMemory has the figures for docs/decisions/0034-splits.md.
func BenchmarkSplitOfFullMemory(b *testing.B) {
	for _, tc := range fillers {
		b.Run(tc.name, func(b *testing.B) {
			for b.Loop() {
				f := fullShard(b, retries.MaxMemory, tc.batch)
				report := func() {
					memory, disk := f.size()
					b.ReportMetric(float64(memory)/(1<<20), fmt.Sprint("memory-MiB/", len(f)))
					b.ReportMetric(float64(disk)/(1<<20), fmt.Sprint("snapshot-MiB/", len(f)))
				}
				report()
				f.halveTo64(func() {})
				report()
			}
		})
	}
}

func TestShardsShareTheMemoryForAnswers(t *testing.T) {
	const whole = 1365 << 6 // 64 bytes for each slot of three shards
	for name, tc := range map[string]struct {
		format       uint8
		slots        uint16
		bucketMemory int64
		want         int
	}{
		"one of 3 shards":    {header.Newest, 1365, 1, whole},
		"one of 2 shards":    {header.Newest, 2048, 1 << 30, whole},
		"one of 16 shards":   {header.Newest, 256, 1, 256 << 6},
		"more bucket-memory": {header.Newest, 256, 1 << 20, 48 << 10},
		"a slot set apart":   {header.Newest, 1, 1, whole},
		"format 4":           {4, 256, 1, whole},
	} {
		t.Run(name, func(t *testing.T) {
			set, f := testSet("p", 1, 1, day, maxBurst), family{newRigInFormat(t, tc.format, Options{CallerMemory: whole})}
			slot := api.Slot("k")
			from := min(slot, api.Slots-tc.slots)
			f[0].apply(EncodeMemoryLimit(0, tc.bucketMemory))
			f.fork(0, from, from+tc.slots-1)
			r := f[1]
			r.restart()
			testutil.Equal(t, "the limit", r.m.Stats().MaxCallerMemory, tc.want)
			ids := 0
			for r.applyOp(0, set, wire.Op{Kind: wire.Take, Key: "k", Cost: 1, RequestID: fmt.Sprintf("%032d", ids)}).Code == "" {
				ids++
			}
			testutil.Equal(t, "the ids of one caller", ids, tc.want/2/retries.IDBytes(takeWithID(0).RequestID))
		})
	}
}

// send gives a batch to the shard of its first key, as a node does.
func (f family) send(b *wire.Batch, set *policy.Set) ([]wire.Result, *wire.Reply) {
	first, _, _ := wire.CutOp(b.Ops)
	slot := set.Slot(first.Key)
	if first.Kind.ActsOnHold() {
		slot = first.Hold.ID.Slot()
	}
	return f[f.owner(slot)].applyBatch(0, b, set)
}

func TestARetryIsChargedOnceAfterASplit(t *testing.T) {
	set := testSet("p", 1, 1, day, maxBurst)
	for _, format := range []uint8{4, header.Newest} {
		t.Run(fmt.Sprint("first attempt in format ", format), func(t *testing.T) {
			f := family{newRigInFormat(t, format, Options{})}
			var attempts []*wire.Batch
			for i := 0; i < 300; i += 3 {
				atomic := batchOf(takeWithID(i+1), takeWithID(i+2))
				atomic.Atomic = true
				f.send(batchOf(holdOp(wire.Reserve, nthKey(i), i, 1)), set)
				attempts = append(attempts,
					batchOf(takeWithID(i)), atomic, batchOf(takeWithID(i+2)), batchOf(holdOp(wire.CommitHold, nthKey(i), i, 1)),
					numbered(hundredTakes(i), "", 0, i+1), numbered(batchOf(take(nthKey(i), 1)), "", i+1, 1))
			}
			for _, b := range attempts {
				f.send(b, set)
			}
			f.apply(ownAllSlots(header.Newest))
			f.halveTo64(func() {
				for _, r := range f {
					r.restart()
				}
			})
			for i, b := range attempts {
				results, reply := f.send(b, set)
				if !reply.Replayed && slices.ContainsFunc(results, func(res wire.Result) bool { return !res.Duplicate }) {
					t.Fatalf("retry %d was not recognized: %+v", i, results)
				}
			}
		})
	}
}

// A frozen node can deliver a batch after its acknowledgement, and an edit of a pool can lead a retry to another shard.
func TestNoShardAppliesABatchFromBeforeASplitAgain(t *testing.T) {
	set, f := testSet("p", 1, 1, day, maxBurst), family{newRig(t)}
	acked, open := numbered(hundredTakes(0), "", 1, 1), numbered(hundredTakes(100), "", 1, 3)
	open.Session.Acked = 1
	f.send(acked, set)
	f.send(open, set)
	f.halveTo64(func() {})
	for i, r := range f {
		r.restart()
		for _, b := range []*wire.Batch{acked, open} {
			results, reply := r.applyBatch(0, b, set)
			if !reply.Replayed && slices.ContainsFunc(results, func(res wire.Result) bool { return res.Status != wire.StatusError }) {
				t.Fatalf("shard %d has applied batch %d again", i+1, b.Session.Seq)
			}
		}
	}
	delayed, _ := f.send(numbered(hundredTakes(100), "", 1, 2), set)
	testutil.Equal(t, "the first take of a batch that was overtaken", delayed[0].Status, wire.StatusAllowed)
}

func TestClosedSessionsAreNeverChargedAgain(t *testing.T) {
	const sessions = 40_000 // so that a filter needs several records
	set, f := testSet("p", 1, 1, day, maxBurst), family{newRig(t)}
	var keys [4]string // one in each quarter of the slots
	for i := 0; slices.Contains(keys[:], ""); i++ {
		keys[api.Slot(nthKey(i))/1024] = nthKey(i)
	}
	batch := func(session, seq int) *wire.Batch {
		return numbered(takesOf(4, 1, func(i int) string { return keys[(session+i)%4] }), "", session, seq)
	}
	for i := range sessions {
		f.send(batch(i, 1), set)
	}
	f.fork(0, 2048, 4095)
	f.fork(0, 1024, 2047)
	f.fork(0, 3072, 4095)
	for shard, r := range f {
		r.restart()
		for i := 0; i < sessions; i += 37 {
			results, reply := r.applyBatch(retries.SessionWindow-1, batch(i, 1), set)
			isHome := r.m.Owns(api.Slot(keys[i%4]))
			if reply.Replayed != isHome || !isHome && results[0].Code != api.SessionStale {
				t.Fatalf("shard %d has answered the retry of session %d with %+v", shard+1, i, results)
			}
		}
	}

	r := f[f.owner(0)]
	isRefused := func(timestamp uint64, session int) bool {
		results, _ := r.applyBatch(timestamp, numbered(batchOf(take(keys[0], 1)), "", session, 2), set)
		return results[0].Code == api.SessionStale
	}
	testutil.Equal(t, "an old session is closed", isRefused(0, 2), true)
	testutil.Equal(t, "a recent session is closed", isRefused(0, sessions-2), false)
	mistaken := 0
	for i := range 2000 {
		if isRefused(0, sessions+i) {
			mistaken++
		}
	}
	if mistaken > 10 {
		t.Errorf("%d of 2000 new sessions were refused", mistaken)
	}
	testutil.Equal(t, "an expired session is closed", isRefused(retries.SessionWindow, 2), false)
	for range 10 {
		r.apply(EncodeTick(3 * retries.SessionWindow))
	}
	testutil.Equal(t, "the memory after all has expired", r.m.Stats().CallerMemory, 0)
}

func TestFootprintsForetellWhatForksDo(t *testing.T) {
	s := newShop(t, header.Newest, monthly("bill", 1000, 3))
	s.apply(entryOf(s.now, takesOf(2000, 1, func(i int) string { return fmt.Sprint([]string{"k", "{acme}"}[i%2], i) }), s.set()))
	f := family{s.rig}
	before := cloneMachine(t, s.m)
	f.fork(s.now, 2048, 4095)
	f.fork(s.now, 100, 1000)
	var routes [api.Slots]uint32
	for slot := range routes {
		routes[slot] = uint32(f.owner(uint16(slot)) + 1)
	}
	footprints := before.Footprints(&routes)
	testutil.Equal(t, "the number of footprints", len(footprints), len(f))
	for i, got := range footprints {
		m, name := f[i].m, s.set().Policy
		want := Footprint{Parent: testShard, Shard: uint32(i + 1), Policy: name, Keys: m.CountKeys()[name], Bytes: got.Bytes}
		if m.Owns(api.Slot("acme")) {
			want.Tag = "acme"
		}
		testutil.Equal(t, "the footprint", got, want)
		if missing := m.Stats().BucketMemory - got.Bytes; missing < 0 || missing > 500 { // the ledger's labels
			t.Errorf("shard %d uses %d bytes more than its footprint", i+1, missing)
		}
	}
}
