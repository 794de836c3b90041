package fsm

import (
	"fmt"
	"testing"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/cluster-test/oracle"
	"github.com/rlstore/rlstore/fsm/header"
	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/internal/wire"
)

// TestTheOracleAgrees compares each reply to random logs with package oracle,
// which shares no code with this package. The machine is sometimes restarted.
func TestTheOracleAgrees(t *testing.T) {
	seed := testutil.Seed(t)
	for round := range testutil.SoakRounds(40, 160) {
		log := newLogMaker(seed+round, []int{2, 10, 300}[round%3])
		log.large = round%4 == 3
		model := oracle.NewShard(testShard)
		r := &rig{t: t, m: New(testShard, Options{Observer: model})}
		// Some logs are upgraded, and some stay as they are.
		formats := [][2]uint8{
			{4, 4}, {4, 4}, {4, 4}, {4, 4}, {3, 4}, {2, 4}, {1, 4}, {2, 3}, {3, 3}, {2, 2}, {1, 1}, {5, 5}, {4, 5}, {2, 5},
			{6, 6}, {6, 6}, {6, 6}, {5, 6}, {2, 6}, {8, 8}, {8, 8}, {8, 8}, {8, 8}, {7, 8}, {2, 8},
			{9, 9}, {9, 9}, {9, 9}, {9, 9}, {8, 9}, {11, 11}, {11, 12}, {12, 12}, {12, 12}, {12, 12},
			{12, 13}, {5, 13}, {13, 13}, {13, 13}, {13, 13},
		}[round%40]
		log.noAccounts = true
		entry := ownAllSlots(formats[0])
		for format := formats[0]; r.index < 1000; entry = log.entry() {
			header.SetFormat(entry, format)
			replies := r.apply(entry)
			if _, err := model.Apply(r.index, entry, replies); err != nil {
				t.Fatalf("round %d: %v", round, err)
			}
			if log.noteReplies(replies); log.IntN(50) == 0 {
				r.restart()
			}
			if r.index == 300 {
				format = formats[1]
			}
			log.format3, log.format4, log.format5 = format >= 3, format >= 4, format >= 5
			log.format8, log.format9 = format >= 8, format >= 9
			log.lateDays = format >= 11
		}
	}
}

// Random logs hardly ever make an unused overflow bucket wait for its pool.
func TestTheOracleAgreesOnTurnsInOverflowBuckets(t *testing.T) {
	algorithms := []wire.Algorithm{wire.TokenBucket, wire.FixedWindow, wire.SlidingWindow, wire.FirstUseWindow}
	for _, algorithm := range algorithms {
		set := policy.NewSet(wire.LimitSet{Policy: "p", Revision: 1, MaxKeys: 1, PoolLimits: 1, Limits: []wire.Limit{
			{Name: "own", Algorithm: algorithm, Rate: 5, PerNS: second, Burst: 5},
			{Name: "pool", Rate: 1, PerNS: 10 * second, Burst: 2},
		}})
		atomic := batchOf(take("second", 1), take("second", 1))
		atomic.Atomic = true
		waiting := take("second", 1)
		waiting.MaxWaitMS = 60_000

		model := oracle.NewShard(testShard)
		r := &rig{t: t, m: New(testShard, Options{Observer: model})}
		for _, entry := range [][]byte{
			ownAllSlots(header.Newest), entryOf(1, batchOf(take("first", 2)), set), entryOf(2, atomic, set),
			entryOf(3, batchOf(waiting, waiting, peek("second")), set),
		} {
			replies := r.apply(entry)
			if _, err := model.Apply(r.index, entry, replies); err != nil {
				t.Fatalf("algorithm %v: %v", algorithm, err)
			}
		}
	}
}

// newRigInFormat returns a rig that has applied only the entry of ownAllSlots.
func newRigInFormat(t *testing.T, format uint8, o Options) *rig {
	r := &rig{t: t, m: New(testShard, o)}
	r.apply(ownAllSlots(format))
	return r
}

// A denied take passes after RetryAfter, but not a microsecond earlier, if nobody else takes
// tokens.
func TestADeniedTakePassesAtItsRetryAfter(t *testing.T) {
	seed := testutil.Seed(t)
	denials := 0
	for round := range testutil.SoakRounds(8, 20) {
		log := newLogMaker(seed+round, 3)
		log.format5, log.format8 = true, round%2 == 1
		log.uniqueRevisions = true // otherwise, an expiring reservation could bring back other limits
		r := newRig(t)
		for range 400 {
			if entry := log.entry(); entry[1] != kindClock { // corrections change when a window begins
				r.apply(entry)
			}
			now := max(log.now, r.m.store.Timestamp)
			set, op := log.sets[log.IntN(len(log.sets))], take(fmt.Sprint("key", log.IntN(3)), 1+log.Int64N(8))
			if log.IntN(2) == 0 {
				op.MaxWaitMS = log.Int64N(5000)
			}
			results, reply := r.applyBatch(now, batchOf(op), set)
			denied := results[0]
			stalePool := set.PoolLimits > 0 && set.Revision < r.m.NewestCatalogRevision() // it may refill at a newer rate
			if denied.Status != wire.StatusDenied || stalePool ||
				reply.Sets[denied.SetIndex].SourceName() == api.SourceOverride {
				continue
			}
			file := takeSnapshot(t, r.m)
			at := func(now uint64) wire.Result {
				c := &rig{t: t, m: loadSnapshot(t, r.m, file), index: r.index}
				return c.applyOp(now, set, op)
			}
			denials++
			wait := denied.Limits[denied.BindingIndex].RetryAfterUS * 1000
			if res := at(now + wait); res.Status != wire.StatusAllowed {
				t.Fatalf("round %d: a take of %d that may wait %d ms is denied for %d ns, and then gets %+v",
					round, op.Cost, op.MaxWaitMS, wait, res)
			}
			// RetryAfter is only an upper bound if an expiring reservation can give tokens back, if the take may
			// wait, or if the key may leave its overflow bucket.
			overflow := reply.Sets[denied.SetIndex].Source == wire.FromOverflow
			if st := r.m.Stats(); op.MaxWaitMS == 0 && st.Holds == st.Leases && !overflow {
				if res := at(now + wait - 1000); res.Status != wire.StatusDenied {
					t.Fatalf("round %d: a take of %d that may wait %d ms is denied for %d ns, but passes earlier",
						round, op.Cost, op.MaxWaitMS, wait)
				}
			}
		}
	}
	if denials < 100 {
		t.Errorf("%d takes were denied, want at least 100", denials)
	}
}
