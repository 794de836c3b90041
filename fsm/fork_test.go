package fsm

import (
	"bytes"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/cluster-test/oracle"
	"github.com/rlstore/rlstore/fsm/header"
	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/internal/wire"
)

// family is a shard and its descendants, in the order of their ids. All have the same log index.
type family []*rig

// apply gives an entry to all shards. Each rejects the keys of the others.
func (f family) apply(entry []byte) {
	for _, r := range f {
		r.apply(entry)
	}
}

// owner returns the index of the shard that has a slot.
func (f family) owner(slot uint16) int {
	return slices.IndexFunc(f, func(r *rig) bool { return r.m.Owns(slot) })
}

// fork gives a new shard the slots from..to of the shard that has the first of them. It returns that parent's index, and
// the entry.
func (f *family) fork(now uint64, from, to uint16) (parent int, entry []byte) {
	parent = f.owner(from)
	r, id := (*f)[parent], len(*f)+1
	entry = EncodeFork(now, Fork{Version: uint64(id), Child: uint32(id), From: from, To: to, MemoryLimit: r.m.store.MemoryLimit})
	r.apply(entry)
	*f = append(*f, &rig{t: r.t, m: r.last.Forked.Machine})
	for _, other := range *f {
		other.index = r.index
	}
	return parent, entry
}

// usage adds up the rows of all shards. Each value has the used and the unconfirmed tokens.
func (f family) usage(set *policy.Set, now uint64) map[string][2]int64 {
	sums := map[string][2]int64{}
	for _, r := range f {
		reader := r.m.ReadUsage(set, "", now)
		for rows, ok := reader.Next(); ok; rows, ok = reader.Next() {
			for _, u := range rows {
				name := fmt.Sprintf("%s/%s/%d", u.Key, u.LimitName, u.Start)
				sums[name] = [2]int64{sums[name][0] + u.Used, sums[name][1] + u.Unconfirmed}
			}
		}
	}
	maps.DeleteFunc(sums, func(_ string, sum [2]int64) bool { return sum == [2]int64{} })
	return sums
}

func (f family) wantUsageOf(whole *rig, set *policy.Set, now uint64) {
	whole.t.Helper()
	if got, want := f.usage(set, now), (family{whole}).usage(set, now); !maps.Equal(got, want) {
		whole.t.Fatalf("entry %d: the usage of %s is %v, but without a fork it is %v", whole.index, set.Policy, got, want)
	}
}

// slotsToFork returns the slot of a key or of the pool, alone or with those after it.
func (l *logMaker) slotsToFork() (from, to uint16) {
	from = l.sets[l.IntN(len(l.sets))].Slot(fmt.Sprint("key", l.IntN(l.keys)))
	return from, min(from+uint16(l.IntN(3)*1000), api.Slots-1)
}

// One of the two replicas often restarts, so its tables have another layout, and its sets have other ids.
func TestReplicasAndTheOracleAgreeAcrossForks(t *testing.T) {
	seed := testutil.Seed(t)
	for round := range testutil.SoakRounds(3, 9) {
		log, format := newLogMaker(seed+round, []int{4, 20, 300}[(round+round/3)%3]), header.Newest
		if log.noAccounts = round%3 != 1; round%3 == 0 {
			format = 4
		}
		log.format5, log.format8 = format >= 5, format >= 8
		models := []*oracle.Shard{oracle.NewShard(testShard)}
		steady := family{newRigInFormat(t, format, Options{Observer: models[0]})}
		restarting := family{newRigInFormat(t, format, Options{})}
		askOracle := func(i int, entry []byte) {
			if _, err := models[i].Apply(steady[i].index, entry, steady[i].last.Replies); err != nil {
				t.Fatalf("round %d, shard %d: %v", round, i+1, err)
			}
		}
		askOracle(0, ownAllSlots(format))
		var from, to uint16
		for n := 1; n < 600; n++ {
			if n%100 == 50 {
				from, to = log.slotsToFork()
			}
			if n > 200 && log.IntN(4) == 0 {
				steady[steady.owner(from)].m.PrepareFork(Fork{Version: uint64(len(steady) + 1), From: from, To: to})
			}
			if n >= 300 && n%100 == 0 {
				restarting.fork(log.now, from, to)
				parent, entry := steady.fork(log.now, from, to)
				askOracle(parent, entry)
				models = append(models, models[parent].Child())
				steady[len(steady)-1].m.SetObserver(models[parent].Child())
				wantSameStates(t, steady, restarting)
			}
			entry := log.entry()
			if header.Kind(entry) == kindSlots {
				continue
			}
			steady.apply(entry)
			restarting.apply(entry)
			for i := range steady {
				askOracle(i, entry)
				if log.noteReplies(steady[i].last.Replies); log.IntN(50) == 0 {
					restarting[i].restart()
				}
			}
		}
		wantSameStates(t, steady, restarting)
	}
}

// wantSameStates compares the snapshots of two replicas, and the first one's counters with those that its snapshot gives.
func wantSameStates(t *testing.T, a, b family) {
	t.Helper()
	for i, r := range a {
		file := takeSnapshot(t, r.m)
		if !bytes.Equal(file, takeSnapshot(t, b[i].m)) {
			t.Fatalf("entry %d: the snapshots of shard %d differ", r.index, i+1)
		}
		loaded := loadSnapshot(t, r.m, file)
		got, want := r.m.Stats(), loaded.Stats()
		got.Counters = Counters{Corrupt: got.Corrupt} // the others are not in a snapshot
		got.TableBytes = want.TableBytes              // it includes deleted records
		if got != want || !maps.Equal(memoryOf(r.m), memoryOf(loaded)) {
			t.Fatalf("shard %d counts %+v and %v, but after a restart %+v and %v", i+1, got, memoryOf(r.m), want, memoryOf(loaded))
		}
	}
}

// The logs have nothing that a shard decides by its other keys: limits on memory or keys, purges, and reused request ids.
func TestForkedShardsAnswerAndBillLikeOneShard(t *testing.T) {
	seed := testutil.Seed(t)
	for round := range testutil.SoakRounds(1, 3) {
		log, whole, forked := newLogMaker(seed+round, 6), newRig(t), family{newRig(t)}
		log.uniqueRevisions, log.format5 = true, true
		for n := 1; n <= 400; n++ {
			if n >= 200 && n%70 == 0 {
				from, to := log.slotsToFork()
				forked.fork(log.now, from, to)
				whole.index++
			}
			entry, all := log.entry(), append(family{whole}, forked...)
			if kind := header.Kind(entry); kind == kindClock || kind == kindGap {
				all.apply(entry)
			}
			for i, s := range log.sets {
				info := s.Clone()
				info.MaxKeys = 0
				log.sets[i] = policy.NewSet(*info)
			}
			all.apply(EncodeTick(log.now)) // otherwise, the number of keys decides when each is swept
			for _, b := range log.sent {
				for _, op := range b.All() {
					forked.wantAnswerOf(whole, log, op)
					all.apply(EncodeTick(log.now))
				}
			}
			forked.wantUsageOf(whole, log.sets[n%len(log.sets)], log.now)
		}
	}
}

// wantAnswerOf applies an operation to all shards, and compares its owner's answer with that of an unforked shard.
func (f family) wantAnswerOf(whole *rig, log *logMaker, op wire.Op) {
	slot := log.sets[op.PolicyIndex].Slot(op.Key)
	if op.Kind.ActsOnHold() {
		slot = op.Hold.ID.Slot()
	}
	if op.RequestID != "" {
		op.RequestID = fmt.Sprint(op.Kind, op.Key, op.PolicyIndex, op.Cost) // often a retry
	}
	log.sent = []*wire.Batch{batchOf(op)}
	entry := entryOf(log.now, log.sent[0], log.sets...)
	f.apply(entry)
	log.noteReplies(whole.apply(entry))
	got, _ := decodeReply(f[f.owner(slot)].last.Replies[0])
	want, _ := decodeReply(whole.last.Replies[0])
	if got[0].Commit.Shard = want[0].Commit.Shard; !reflect.DeepEqual(got, want) {
		whole.t.Fatalf("entry %d: %+v gets %+v, but without a fork %+v", whole.index, op, got, want)
	}
}

func TestOverflowUsageIsRightAfterForks(t *testing.T) {
	const keys = 40
	for name, pool := range map[string][]api.Limit{"no pool": nil, "pool": {monthly("pool", 1e6, 0)}} {
		t.Run(name, func(t *testing.T) {
			whole := newShop(t, header.Newest, monthly("bill", 1000, 3), monthly("level", 1000, 0))
			whole.doc.MaxKeys, whole.doc.Pool = 1, pool
			forked, set := family{newShop(t, header.Newest).rig}, whole.set()
			do := func(op wire.Op) wire.Result {
				if op.WantsReceipt = true; op.Hold != nil {
					op.Hold.ID = op.Hold.ID.WithSlot(set.Slot(op.Key))
				}
				forked.apply(entryOf(whole.now, batchOf(op), set))
				return whole.do(op)
			}
			do(take("the only key with a bucket", 1))
			third, open := wire.Lease, [2]int64{keys * (10 + 20 + 20), keys * 20}
			if pool != nil { // it has no leases
				third, open = wire.Reserve, [2]int64{open[0] + open[1], 0}
			}
			var later, refunds []wire.Op
			for i := range keys {
				key := fmt.Sprint([]string{"k", "{tag}"}[i%2], i) // a tag's slot is unrelated to its overflow buckets
				refund := wire.Op{Kind: wire.Refund, Key: key, Cost: 4, Receipt: do(take(key, 10)).Receipt}
				refunds = append(refunds, refund)
				for n, kind := range []wire.Kind{wire.Reserve, wire.Reserve, third} {
					do(holdOp(kind, key, 3*i+n, 20))
					later = append(later, holdOp(wire.CommitHold, key, 3*i+n, []int64{5, 30, 7}[n]))
				}
			}
			for _, slots := range [][2]uint16{{2048, 4095}, {3000, 4095}, {set.Slot("{tag}"), set.Slot("{tag}")}} {
				forked.fork(whole.now, slots[0], slots[1])
				forked.wantUsageOf(whole.rig, set, whole.now)
			}
			whole.now += millisecond
			bill := func(f family) (sum [2]int64) {
				for name, row := range f.usage(set, whole.now) {
					if strings.HasPrefix(name, "/bill/") {
						sum = row
					}
				}
				return sum
			}
			for _, r := range forked {
				r.restart()
			}
			forked.wantUsageOf(whole.rig, set, whole.now)
			testutil.Equal(t, "overflow after the forks", bill(forked), open)
			for i, op := range append(later, refunds...) {
				if i == len(later) { // a refund skips the shared level if its key has room now
					forked.fork(whole.now, 1000, 2047)
					forked.wantUsageOf(whole.rig, set, whole.now)
				}
				do(op)
				testutil.Equal(t, fmt.Sprint("overflow after a ", op.Kind, " of ", op.Key), bill(forked), bill(family{whole.rig}))
			}
			testutil.Equal(t, "overflow in the end", bill(forked), [2]int64{keys * (10 - 4 + 5 + 30 + 7), 0})
		})
	}
}

func TestAForkIsAppliedOnce(t *testing.T) {
	f := family{newRig(t)}
	_, entry := f.fork(0, 0, 99)
	f[0].apply(entry)
	testutil.Equal(t, "a second child", f[0].last.Forked != nil, false)
}

func TestForksDontMultiplyTheOverflowBucketsOfKeysWithoutTags(t *testing.T) {
	whole := newShop(t, header.Newest, monthly("level", 1000, 0))
	whole.doc.MaxKeys = 1
	forked, set := family{newShop(t, header.Newest).rig}, whole.set()
	entry := entryOf(whole.now, takesOf(10_000, 1, func(i int) string { return fmt.Sprint("k", i) }), set)
	whole.apply(entry)
	forked.apply(entry)
	forked.fork(whole.now, 2048, 4095)
	forked.fork(whole.now, 3001, 4095) // it divides the slots of one bucket
	forked.wantUsageOf(whole.rig, set, whole.now)
	more := -whole.m.Stats().OverflowBuckets
	for _, r := range forked {
		more += r.m.Stats().OverflowBuckets
	}
	testutil.Equal(t, "copies and baselines", more, 2)
}
