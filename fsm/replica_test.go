package fsm

import (
	"bytes"
	"reflect"
	"sync"
	"testing"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/testutil"
)

// small lowers the bounds of a machine, so that a test reaches them.
func small(m *Buckets) *Buckets {
	m.quota.Total = 30_000
	return m
}

// TestReplicasAgree applies one log to two machines. One of them is often restored from a
// snapshot, and writes snapshots while it applies entries.
func TestReplicasAgree(t *testing.T) {
	seed := testutil.Seed(t)
	for round := range uint64(6) {
		log := newLogMaker(seed+round, []int{5, 300, 5000}[round%3])
		log.budgets = true
		steady, other := small(NewBuckets(testShard)), small(NewBuckets(testShard))
		apply := func(m *Buckets, i uint64, entry []byte) *Applied {
			a, err := m.Apply(i, entry)
			if err != nil {
				t.Fatal(err)
			}
			return a
		}
		first := EncodeOwn(0, 0, []api.SlotRange{{From: 0, To: api.Slots - 1, Shard: testShard}})
		apply(steady, 1, first)
		apply(other, 1, first)

		var writing sync.WaitGroup
		var ids, held, settled, leases int // the most that there were
		warnings := 0
		for i := uint64(2); i < 1500; i++ {
			entry := log.entry()
			keep := bytes.Clone(entry)
			got, want := apply(other, i, entry), apply(steady, i, keep)
			clear(entry) // a machine must not keep any of it
			if !reflect.DeepEqual(got, want) {
				t.Fatalf("entry %d has different results:\n%+v\n%+v", i, got, want)
			}
			for _, reply := range got.Replies {
				decodeReply(t, reply)
			}
			warnings += len(got.Events)
			st := steady.Stats()
			ids, held, settled, leases = max(ids, st.DedupIDs), max(held, st.Holds), max(settled, st.Settled), max(leases, st.Leases)
			switch log.IntN(60) {
			case 0: // restart
				file := takeSnapshot(t, other)
				other = small(NewBuckets(testShard))
				if err := other.Restore(bytes.NewReader(file)); err != nil {
					t.Fatal(err)
				}
			case 1: // a snapshot while entries are applied
				c := other.Capture()
				now := takeSnapshot(t, steady)
				writing.Add(1)
				go func() {
					defer writing.Done()
					defer c.Release()
					var file bytes.Buffer
					if _, err := c.WriteTo(&file); err != nil {
						t.Error(err)
					} else if !bytes.Equal(file.Bytes(), now) {
						t.Error("a snapshot that was written while entries were applied is wrong")
					}
				}()
			}
		}
		writing.Wait()
		if !bytes.Equal(takeSnapshot(t, steady), takeSnapshot(t, other)) {
			t.Fatal("the final snapshots differ")
		}
		st := steady.Stats()
		if st.Resets != [ResetReasons]uint64{} {
			t.Fatalf("impossible states: %v", st.Resets)
		}
		if st.Dropped == 0 || warnings == 0 || ids == 0 || held < 3 || settled < 10 || leases < 3 || st.Expired == 0 || st.Overflowed == 0 {
			t.Fatalf("the log did not test enough: %d warnings, %d ids, %d holds, %d settled, %d leases, %+v", warnings, ids, held, settled, leases, st)
		}
	}
}

func TestADamagedSnapshotChangesNothing(t *testing.T) {
	log := newLogMaker(1, 50)
	m := NewBuckets(testShard)
	if _, err := m.Apply(1, EncodeOwn(0, 0, []api.SlotRange{{From: 0, To: api.Slots - 1, Shard: testShard}})); err != nil {
		t.Fatal(err)
	}
	for i := uint64(2); i < 100; i++ {
		if _, err := m.Apply(i, log.entry()); err != nil {
			t.Fatal(err)
		}
	}
	file := takeSnapshot(t, m)
	for i := 0; i < len(file); i += 1 + len(file)/5 {
		bad := bytes.Clone(file)
		bad[i] ^= 0x10
		if err := m.Restore(bytes.NewReader(bad)); err == nil {
			t.Fatalf("Restore accepted a snapshot with byte %d of %d changed", i, len(file))
		}
		if err := m.Restore(bytes.NewReader(file[:i])); err == nil {
			t.Fatalf("Restore accepted a snapshot with only %d of %d bytes", i, len(file))
		}
	}
	if !bytes.Equal(file, takeSnapshot(t, m)) {
		t.Fatal("a failed restore changed the state")
	}
	if err := NewBuckets(testShard + 1).Restore(bytes.NewReader(file)); err == nil {
		t.Fatal("another shard restored the snapshot")
	}
}
