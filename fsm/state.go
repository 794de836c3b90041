package fsm

import (
	"cmp"
	"fmt"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/algorithm"
	"github.com/rlstore/rlstore/fsm/calendar"
	"github.com/rlstore/rlstore/fsm/holds"
	"github.com/rlstore/rlstore/fsm/internal/table"
	"github.com/rlstore/rlstore/fsm/ledger"
	"github.com/rlstore/rlstore/fsm/outbox"
	"github.com/rlstore/rlstore/fsm/retries"
	"github.com/rlstore/rlstore/internal/fair"
)

// state is everything that a snapshot contains. It is identical on all replicas that have applied the same
// entries, except for the layout of its tables in memory.
type state struct {
	metadata
	sets           internedSets
	table          *table.Table // the buckets
	parked         *table.Table // see parked.go
	ledger         *ledger.Ledger
	outbox         *outbox.Queue
	requestIDs     *retries.IDs
	sessions       *retries.Sessions
	holds          holdStore
	settled        *holds.SettledLog
	erased         erasedSpans
	tagsOverflowed bool        // see [state.overflowSlots]
	callerMemory   *fair.Share // memory used by request ids, sessions and holds; see package retries

	bucketMemory    int // the sum of bucketBytes over all buckets and parked levels
	overflowBuckets int
}

// metadata is the part of the state that can be copied by assignment.
type metadata struct {
	format       uint8  // the newest format of any applied entry
	index        uint64 // of the last entry applied
	stamp        uint64 // cluster time, nanoseconds
	sweepCursor  uint64 // the next bucket hash that the sweep looks at
	parkedCursor uint64 // the same for the parked levels
	owned        ownedSlots
	wallOffset   int64 // time of day minus cluster time; see algorithm.Moment
	memoryLimit  int64 // for the buckets of all shards, in bytes; 0 means no limit
	restore      restoreState
	webhook      WebhookState
}

func (m *Machine) newState() state {
	callerMemory := &fair.Share{Total: cmp.Or(m.options.CallerMemory, retries.MaxMemory)}
	return state{
		metadata:     metadata{format: 1},
		sets:         internedSets{byBytes: map[setKey]*limitSet{}, memory: map[string]*policyMemory{}},
		table:        new(table.Table),
		parked:       new(table.Table),
		ledger:       new(ledger.Ledger),
		outbox:       new(outbox.Queue),
		requestIDs:   retries.NewIDs(callerMemory),
		sessions:     retries.NewSessions(callerMemory),
		holds:        holdStore{estimates: map[estimateKey]int64{}},
		settled:      holds.NewSettledLog(callerMemory),
		callerMemory: callerMemory,
	}
}

// moment returns the moment of the last entry.
func (st *state) moment() algorithm.Moment { return momentAt(st.stamp, st.wallOffset) }

func momentAt(stamp uint64, wallOffset int64) algorithm.Moment {
	return algorithm.Moment{Stamp: stamp, Wall: algorithm.ClampWall(int64(min(stamp, calendar.MaxTime)) + wallOffset)}
}

// ownedSlots is the set of slots that the shard owns.
type ownedSlots struct {
	version uint64                 // of the slot map; 0 for a new shard
	slots   [api.Slots / 64]uint64 // bitmap
	count   int                    // number of slots
}

func (o *ownedSlots) has(slot uint16) bool { return o.slots[slot/64]>>(slot%64)&1 != 0 }

func (o *ownedSlots) hasAny(first, last uint16) bool {
	if first == 0 && last == api.Slots-1 {
		return o.count > 0
	}
	for first < last && !o.has(first) {
		first++
	}
	return o.has(first)
}

// ranges returns the owned slots as the fewest ranges, in order.
func (o *ownedSlots) ranges(shard uint32) (r []api.SlotRange) {
	for s := range uint16(api.Slots) {
		if !o.has(s) {
			continue
		}
		if n := len(r); n > 0 && r[n-1].To+1 == s {
			r[n-1].To = s
		} else {
			r = append(r, api.SlotRange{From: s, To: s, Shard: shard})
		}
	}
	return r
}

// add checks a range of slots, and adds it if own is true.
func (o *ownedSlots) add(from, to uint64, own bool) error {
	if from > to || to >= api.Slots {
		return fmt.Errorf("there are no slots %d to %d", from, to)
	}
	for s := from; own && s <= to; s++ {
		if !o.has(uint16(s)) {
			o.slots[s/64] |= 1 << (s % 64)
			o.count++
		}
	}
	return nil
}
