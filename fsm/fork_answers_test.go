package fsm

import (
	"encoding/binary"
	"flag"
	"fmt"
	"io"
	"slices"
	"testing"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/header"
	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/internal/wire"
)

var answerMiB = flag.Int("answer-mib", 4, "memory for saved answers before a split; a real shard has 256")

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

// docs/grow.md has the figures for -answer-mib 256.
func TestASplitDividesFullMemoryAndItsSnapshots(t *testing.T) {
	set := testSet("p", 1, 1, day, maxBurst)
	for name, tc := range map[string]struct {
		batch   func(i int) *wire.Batch
		percent int // of the memory and the disk of one shard
	}{
		"request ids": {func(i int) *wire.Batch { return batchOf(takeWithID(i)) }, 100},
		"settled reservations": {func(i int) *wire.Batch {
			return batchOf(holdOp(wire.Reserve, nthKey(i), i, 1), holdOp(wire.CancelReservation, nthKey(i), i, 0))
		}, 100},
		"sessions of one take": {func(i int) *wire.Batch { return numbered(batchOf(take(nthKey(i), 1)), "", i, 1) }, 100},
		"sessions of nodes":    {func(i int) *wire.Batch { return numbered(hundredTakes(i), wire.NodeSession, i, 1) }, 100},
		// Each shard remembers which numbers such a session has used.
		"sessions of 512 batches": {func(i int) *wire.Batch { return numbered(hundredTakes(i), "", i/512, i%512+1) }, 103},
		// The worst case: every shard needs every session, as it would have if it had existed from the start.
		"sessions of 100 keys": {func(i int) *wire.Batch { return numbered(hundredTakes(i), "", i, 1) }, 750},
	} {
		t.Run(name, func(t *testing.T) {
			f := family{newRigWithOptions(t, Options{CallerMemory: *answerMiB << 20})}
			for i := 0; ; i++ {
				if res, _ := f[0].applyBatch(0, tc.batch(i), set); res[0].Code == api.TooManyRequests {
					break
				}
			}
			const emptyShard = 256 // bytes of a snapshot that has only one set
			memory, disk := f.size()
			t.Logf(" 1 shard:  %9d bytes of memory, %9d of snapshots", memory, disk)
			f.halveTo64(func() {
				m, d := f.size()
				t.Logf("%2d shards: %9d bytes of memory, %9d of snapshots", len(f), m, d)
				if m < memory || m > memory*tc.percent/100 || d > disk*tc.percent/100+len(f)*emptyShard {
					t.Fatalf("the split has changed the total by more than %d%%", tc.percent-100)
				}
			})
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
	for _, format := range []uint8{releasedFormat, header.Newest} {
		t.Run(fmt.Sprint("first attempt in format ", format), func(t *testing.T) {
			f := family{newRigInFormat(t, format, Options{})}
			var retries []*wire.Batch
			for i := 0; i < 300; i += 3 {
				atomic := batchOf(takeWithID(i+1), takeWithID(i+2))
				atomic.Atomic = true
				f.send(batchOf(holdOp(wire.Reserve, nthKey(i), i, 1)), set)
				retries = append(retries,
					batchOf(takeWithID(i)), atomic, batchOf(takeWithID(i+2)), batchOf(holdOp(wire.CommitHold, nthKey(i), i, 1)),
					numbered(hundredTakes(i), "", 0, i+1), numbered(batchOf(take(nthKey(i), 1)), "", i+1, 1))
			}
			for _, b := range retries {
				f.send(b, set)
			}
			f.apply(ownAllSlots(header.Newest))
			f.halveTo64(func() {
				for _, r := range f {
					r.restart()
				}
			})
			for i, b := range retries {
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
