package fsm

import (
	"bytes"
	"fmt"
	"maps"
	"reflect"
	"runtime"
	"sync"
	"testing"
	"weak"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/store"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/internal/wire"
	"github.com/rlstore/rlstore/internal/wire/codec"
)

// TestReplicasAgree applies the same random log to two replicas. One of them often restarts from a
// snapshot, and writes snapshots while it applies entries.
func TestReplicasAgree(t *testing.T) {
	seed := testutil.Seed(t)
	for round := range uint64(3) {
		log := newLogMaker(seed+round, []int{5, 300, 5000}[round%3])
		log.format5, log.format8, log.format9 = true, true, true
		t.Run(fmt.Sprint("round ", round), func(t *testing.T) { compareReplicas(t, log) })
	}
}

func compareReplicas(t *testing.T, log *logMaker) {
	const minEntries, maxEntries = 1500, 100_000
	options := Options{CallerMemory: 30_000} // low enough for the log to exhaust it
	steady, restarting := newRigWithOptions(t, options), newRigWithOptions(t, options)
	var writers sync.WaitGroup
	defer writers.Wait()

	// With an unlucky seed, the log simply continues until it has covered everything.
	var seen coverage
	for steady.index < minEntries || !seen.complete() {
		if steady.index > maxEntries {
			t.Fatalf("%d entries did not cover every feature: %+v", maxEntries, seen)
		}
		entry := log.entry()
		steady.apply(bytes.Clone(entry))
		restarting.apply(entry)
		clear(entry) // a machine must not keep any of it
		if got, want := restarting.last, steady.last; !reflect.DeepEqual(got, want) {
			t.Fatalf("entry %d: got %+v, want %+v", steady.index, got, want)
		}
		for _, reply := range steady.last.Replies {
			seen.observeReply(t, reply)
		}
		seen.observe(steady.m.Stats(), steady.last.Events)

		switch log.IntN(60) {
		case 0:
			restarting.m = cloneMachine(t, restarting.m)
			if got, want := memoryOf(restarting.m), memoryOf(steady.m); !maps.Equal(got, want) {
				t.Fatalf("entry %d: after loading a snapshot, the memory is %v, want %v", steady.index, got, want)
			}
		case 1:
			c, want := restarting.m.Capture(), takeSnapshot(t, steady.m)
			writers.Go(func() {
				defer c.Release()
				var file bytes.Buffer
				if _, err := c.WriteTo(&file); err != nil || !bytes.Equal(file.Bytes(), want) {
					t.Errorf("a snapshot written during later entries differs from the captured state (error: %v)", err)
				}
			})
		}
	}
	if !bytes.Equal(takeSnapshot(t, steady.m), takeSnapshot(t, restarting.m)) {
		t.Error("the final snapshots differ")
	}
	if got := steady.m.Stats().Corrupt; got != [CorruptionKinds]uint64{} {
		t.Errorf("corrupt buckets by reason: got %v, want none", got)
	}
}

// memoryOf returns the keys and bytes that each policy is accounted for. "" has the bytes of all.
func memoryOf(m *Machine) map[string]store.Size {
	all := map[string]store.Size{"": {Bytes: m.store.UsedMemory()}}
	for name, size := range m.store.Sizes() {
		if size.Keys != 0 || size.Bytes != 0 {
			all[name] = store.Size{Keys: size.Keys, Bytes: size.Bytes}
		}
	}
	return all
}

// coverage records which features a random log has exercised.
type coverage struct {
	ids, holds, settled, leases  int // peaks
	warnings                     int
	dropped, expired, overflowed uint64

	blocked, denied, exempt, shadowed bool
}

func (c *coverage) observe(st Stats, events []api.Event) {
	c.ids, c.holds = max(c.ids, st.RequestIDs), max(c.holds, st.Holds)
	c.settled, c.leases = max(c.settled, st.SettledHolds), max(c.leases, st.Leases)
	c.warnings += len(events)
	c.dropped, c.expired, c.overflowed = st.Swept, st.ExpiredLeaseTokens, st.Overflowed
}

// observeReply also checks that older clients can decode the reply.
func (c *coverage) observeReply(t *testing.T, encoded []byte) {
	results, reply := decodeReply(encoded)
	for _, res := range results {
		if len(res.Limits) == 0 {
			continue
		}
		set := &reply.Sets[res.SetIndex]
		wantSetOfFormat2(t, set)
		last := set.Limits[len(set.Limits)-1].Name
		c.blocked, c.denied = c.blocked || last == api.BlockLimit, c.denied || last == api.DenyLimit
		c.exempt = c.exempt || set.SourceName() == api.SourceOverride && res.Status == wire.StatusAllowed
		c.shadowed = c.shadowed || res.ShadowedBy(set) >= 0
	}
}

// wantSetOfFormat2 has the rules by which clients from before format 3 reject a set.
func wantSetOfFormat2(t *testing.T, set *wire.LimitSet) {
	r := codec.NewReader(wire.AppendLimitSet(nil, set))
	_, _ = r.Text(), r.Uvarint() // the policy and its revision
	counts := r.Uvarint()
	if flags, limits := counts>>7, counts%128; flags > 0xff || flags&3 == 3 || limits > 64 || set.Source > 5 {
		t.Fatalf("older clients can't decode %+v", set)
	}
}

func (c *coverage) complete() bool {
	return c.blocked && c.denied && c.exempt && c.shadowed &&
		c.ids > 0 && c.holds >= 3 && c.settled >= 10 && c.leases >= 3 &&
		c.warnings > 0 && c.dropped > 0 && c.expired > 0 && c.overflowed > 0
}

func TestAnIndexIsAppliedOnce(t *testing.T) {
	r := newRig(t)
	if _, err := r.m.Apply(1, EncodeTick(0)); err == nil {
		t.Fatal("index 1 was applied twice")
	}
}

func TestApplyKeepsNoBytesOfItsEntry(t *testing.T) {
	op := wire.Op{Kind: wire.Take, Key: "k", Cost: 1, Costs: wire.NewCosts(map[string]int64{"a": 2})}
	entry := bytes.Clone(entryOf(1, batchOf(op), testSet("q", 1, 100, second, 100, 100, second, 100)))
	pointer, r := weak.Make(&entry[0]), newRig(t)
	must(r.m.Apply(10, entry))
	runtime.GC()
	if pointer.Value() != nil {
		t.Error("the entry can't be freed")
	}
	runtime.KeepAlive(r)
}
