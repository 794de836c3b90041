package fsm

import (
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/calendar"
	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/wire"
)

const second = 1_000_000_000

// testSet returns a set of token buckets named a, b and so on. numbers lists the rate, period (in
// nanoseconds) and burst of each.
func testSet(name string, revision uint64, numbers ...int64) *policy.Set {
	info := wire.SetInfo{Policy: name, Revision: revision}
	for i := 0; i < len(numbers); i += 3 {
		info.Limits = append(info.Limits, wire.LimitInfo{
			Name: string(rune('a' + i/3)), Rate: numbers[i], PerNS: numbers[i+1], Burst: numbers[i+2],
		})
	}
	return policy.NewSet(info)
}

func setOf(limits ...wire.LimitInfo) *policy.Set {
	return policy.NewSet(wire.SetInfo{Policy: "p", Revision: 1, Limits: limits})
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

func holdID(key string, n byte) wire.HoldID { return wire.NewHoldID(key, [14]byte{n}) }

func reserve(key string, n byte, cost, ttlMS int64) wire.Op {
	return wire.Op{Kind: wire.Reserve, Key: key, Cost: cost, Hold: &wire.Hold{ID: holdID(key, n), TTLMS: ttlMS}}
}

func acquire(key string, n byte, ttlMS int64) wire.Op {
	return wire.Op{Kind: wire.Acquire, Key: key, Cost: 1, Hold: &wire.Hold{ID: holdID(key, n), TTLMS: ttlMS}}
}

func settle(key string, n byte, cost int64) wire.Op {
	return wire.Op{Kind: wire.Settle, Cost: cost, Hold: &wire.Hold{ID: holdID(key, n)}}
}

func lease(key string, n byte, want, need, ttlMS int64) wire.Op {
	return wire.Op{Kind: wire.Lease, Key: key, Cost: want, Hold: &wire.Hold{ID: holdID(key, n), TTLMS: ttlMS, Need: need}}
}

// ownAllSlots returns an entry that assigns every slot to the test shard.
func ownAllSlots() []byte {
	return EncodeOwn(0, 1, []api.SlotRange{{From: 0, To: api.Slots - 1, Shard: testShard}})
}

// The bounds of a limit, which are part of the format.
const (
	day               = calendar.Day
	maxRate, maxBurst = api.MaxCost, api.MaxCost
	minPer, maxPer    = millisecond, 366 * day
)

// zoneRulesFrom is the creation time of test policies. Their zone rules cover 2025 to 2046.
var zoneRulesFrom = time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
