package fsm

import (
	"encoding/binary"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/bucket"
	"github.com/rlstore/rlstore/fsm/calendar"
	"github.com/rlstore/rlstore/fsm/header"
	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/wire"
)

const (
	millisecond = bucket.Millisecond
	second      = 1000 * millisecond
)

// testSet returns a set of token buckets named a, b and so on. numbers lists the rate, period (in
// nanoseconds) and burst of each.
func testSet(name string, revision uint64, numbers ...int64) *policy.Set {
	info := wire.LimitSet{Policy: name, Revision: revision}
	for i := 0; i < len(numbers); i += 3 {
		info.Limits = append(info.Limits, wire.Limit{
			Name: string(rune('a' + i/3)), Rate: numbers[i], PerNS: numbers[i+1], Burst: numbers[i+2],
		})
	}
	return policy.NewSet(info)
}

func setOf(limits ...wire.Limit) *policy.Set {
	return policy.NewSet(wire.LimitSet{Policy: "p", Revision: 1, Limits: limits})
}

func batchOf(ops ...wire.Op) *wire.Batch {
	b := new(wire.Batch)
	for _, op := range ops {
		b.Add(op)
	}
	return b
}

func take(key string, cost int64) wire.Op { return wire.Op{Kind: wire.Take, Key: key, Cost: cost} }

func peek(key string) wire.Op { return wire.Op{Kind: wire.Peek, Key: key} }

// holdID returns the id of a key's nth hold.
func holdID(key string, n int) wire.HoldID {
	return wire.NewHoldID(key, [14]byte(binary.LittleEndian.AppendUint64(make([]byte, 6), uint64(n))))
}

// holdOp returns an operation that makes a key's nth hold for a second, or acts on it.
func holdOp(kind wire.Kind, key string, n int, cost int64) wire.Op {
	return wire.Op{Kind: kind, Key: key, Cost: cost, Hold: &wire.HoldArgs{ID: holdID(key, n), TTLMS: 1000, Need: 1}}
}

// takesOf returns a batch of n takes. key returns the key of each.
func takesOf(n int, cost int64, key func(i int) string) *wire.Batch {
	b := new(wire.Batch)
	for i := range n {
		b.Add(take(key(i), cost))
	}
	return b
}

func entryOf(timestamp uint64, b *wire.Batch, sets ...*policy.Set) []byte {
	var w EntryWriter
	w.Add(b, sets)
	return w.Seal(timestamp)
}

// ownAllSlots returns an entry that assigns every slot to the test shard, and raises its format.
func ownAllSlots(format uint8) []byte {
	entry := EncodeSlots(0, 1, []api.SlotRange{{From: 0, To: api.Slots - 1, Shard: testShard}})
	header.SetFormat(entry, format)
	return entry
}

// The bounds of a limit, which are part of the format.
const (
	day               = calendar.Day
	maxRate, maxBurst = api.MaxCost, api.MaxCost
	minPer, maxPer    = millisecond, 366 * day
)

// zoneRulesFrom is the creation time of test policies. Their zone rules cover 2025 to 2046.
var zoneRulesFrom = time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
