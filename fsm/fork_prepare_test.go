package fsm

import (
	"bytes"
	"fmt"
	"reflect"
	"sync"
	"testing"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/header"
	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/internal/wire"
)

// prepare does some steps towards the next fork of the shard that has the slot from. It stops at the end of a round.
func (f family) prepare(from, to uint16, steps int) {
	m, next := f[f.owner(from)].m, Fork{Version: uint64(len(f) + 1), From: from, To: to}
	for range steps {
		if m.PrepareFork(next) {
			return
		}
	}
}

const wholeRound = 1 << 20

// results returns the replies and the events of each shard's last entry.
func (f family) results() (all []Applied) {
	for _, r := range f {
		if r.last != nil {
			all = append(all, Applied{Replies: r.last.Replies, Events: r.last.Events})
		}
	}
	return all
}

// restore replaces each shard's state with a backup of itself.
func (f family) restore(now, id uint64) {
	for _, r := range f {
		var routes [api.Slots]uint32
		for slot := range routes {
			routes[slot] = 1
		}
		entries := [][]byte{EncodeRestoreChunk(now, id, 0, nil)}
		testutil.Must(r.t, cloneMachine(r.t, r.m).Split(&routes, func(_ uint32, chunk []byte) error {
			entries = append(entries, EncodeRestoreChunk(now, id, len(entries), chunk))
			return nil
		}))
		first := r.index
		for _, entry := range append(entries, EncodeRestoreEnd(now, id, true)) {
			r.apply(entry)
		}
		r.index = first + 1000 // so that all shards stay at the same index
	}
}

// The logs have edits, full memory, purges, request ids that expire, and restores.
func TestPreparingForAForkChangesNoReplyAndNoSnapshot(t *testing.T) {
	const restoreAt = 230
	seed := testutil.Seed(t)
	for round := range testutil.SoakRounds(4, 40) {
		log := newLogMaker(seed+round, []int{4, 20, 300, 3000}[round%4])
		log.format5, log.format8, log.format9 = true, true, true
		from, to := log.slotsToFork()
		unprepared := family{newRig(t)}
		replicas := []struct {
			name   string
			before func(family) // each entry
			family
		}{
			{name: "prepared", before: func(f family) { f.prepare(from, to, wholeRound) }},
			{name: "half prepared", before: func(f family) { f.prepare(from, to, log.IntN(12)/11) }},
			{name: "prepared for other slots", before: func(f family) {
				if log.IntN(10) == 0 {
					otherFrom, otherTo := log.slotsToFork()
					f.prepare(otherFrom, otherTo, log.IntN(24))
				}
			}},
			{name: "restarting", before: func(f family) {
				if log.IntN(30) == 0 {
					f[f.owner(from)].restart()
				}
				f.prepare(from, to, 2)
			}},
		}
		for i := range replicas {
			replicas[i].family = family{newRig(t)}
		}
		for n := 1; n <= 450; n++ {
			entry := log.entry()
			step := func(f *family) { f.apply(entry) }
			switch {
			case n%150 == 0:
				step = func(f *family) { f.fork(log.now, from, to) }
			case n == restoreAt:
				step = func(f *family) { f.restore(log.now, 1<<40) }
			case header.Kind(entry) == kindSlots:
				continue
			}
			step(&unprepared)
			for i := range replicas {
				r := &replicas[i]
				r.before(r.family)
				step(&r.family)
				if !reflect.DeepEqual(r.results(), unprepared.results()) {
					t.Fatalf("round %d, entry %d: the %s replica has other results", round, n, r.name)
				}
				if n%75 == 0 {
					wantSameStates(t, r.family, unprepared)
				}
			}
			if n%150 == 0 {
				from, to = log.slotsToFork()
			} else if n != restoreAt {
				log.noteReplies(unprepared[log.IntN(len(unprepared))].last.Replies)
			}
		}
	}
}

// Between the preparation and the fork, buckets come, go and switch sets, stripes are compacted, and request ids expire.
// A capture from before the fork is written while both shards change the pages that it reads.
func TestPreparingALargeShardChangesNoSnapshot(t *testing.T) {
	const keys = 45_000
	prepared, unprepared := family{newRig(t)}, family{newRig(t)}
	takes := func(now uint64, set *policy.Set, first, n int) {
		for end := first + n; first < end; first += 1000 {
			b := takesOf(999, 1, func(i int) string { return userKey(first + i) })
			b.Add(takeWithID(first + int(now/second)))
			prepared.apply(entryOf(now, b, set))
			unprepared.apply(entryOf(now, b, set))
		}
	}
	slow, faster := testSet("slow", 1, 1, 3600*second, 1000), testSet("slow", 2, 2, 3600*second, 1000)
	billed := setOf(wire.Limit{Name: "l", Algorithm: wire.FixedWindow, Rate: 10, PerNS: day, Burst: 10, Keep: 2})
	takes(second, testSet("brief", 1, 1000, 3600*second, 1000), 0, keys)
	takes(second, slow, 0, keys/3)
	takes(second, billed, 0, keys/3)
	prepared.prepare(2048, 4095, wholeRound)
	takes(400*second, faster, keys/6, keys/2)
	takes(400*second, billed, keys/6, keys/3)

	want, open := takeSnapshot(t, prepared[0].m), prepared[0].m.Capture()
	defer open.Release()
	var during, after bytes.Buffer
	var writer sync.WaitGroup
	writer.Go(func() { must(open.WriteTo(&during)) })
	for _, from := range []uint16{2048, 3000} {
		prepared.fork(400*second, from, 4095)
		unprepared.fork(400*second, from, 4095)
		takes(401*second, faster, 0, keys/2)
		takes(401*second, billed, 0, keys/2)
		wantSameStates(t, prepared, unprepared)
	}
	writer.Wait()
	must(open.WriteTo(&after))
	for _, got := range [][]byte{during.Bytes(), after.Bytes()} {
		testutil.Equal(t, "the capture is unchanged", bytes.Equal(got, want), true)
	}
}

func TestAPreparedForkAllocatesTheSameAtAnySize(t *testing.T) {
	billed := setOf(wire.Limit{Name: "l", Algorithm: wire.FixedWindow, Rate: 10, PerNS: day, Burst: 10, Keep: 2})
	allocations := func(keys int) float64 {
		var shards []family
		for range 2 { // AllocsPerRun warms up with one run
			f := family{newRig(t)}
			for first := 0; first < keys; first += 1000 {
				b := new(wire.Batch)
				for i := range 1000 {
					b.Add(wire.Op{Kind: wire.Take, Key: userKey(first + i), Cost: 1, RequestID: fmt.Sprint(first + i)})
				}
				f.apply(entryOf(1, b, billed))
			}
			f.prepare(2048, 4095, wholeRound)
			shards = append(shards, f)
		}
		return testing.AllocsPerRun(1, func() {
			shards[0].fork(1, 2048, 4095)
			shards = shards[1:]
		})
	}
	testutil.Between(t, "allocations with 50 times the keys", allocations(50_000), 1, 2*allocations(1000))
}
