package randomlog

import (
	"fmt"
	"strings"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/wire"
)

// roundsPerFlood is high, because a flood makes the rest of its log slow.
const roundsPerFlood = 3000

// flood sends so many similar requests that something reaches its bound.
func (g *generator) flood() {
	flood := pick(g, g.floodWithKeys, g.floodWithKeys, g.floodWithGrants, g.floodWithLeases, g.floodWithReports, g.floodSession)
	flood(g.busyShard())
}

// repeat sends copies of an operation in one batch. vary edits each.
func (g *generator) repeat(s *shard, op operation, times int, vary func(i int, op *operation)) {
	op.RequestID = ""
	b := new(batch)
	for i := range times {
		next := op
		vary(i, &next)
		b.add(request{next})
	}
	g.send(s, b)
}

// floodWithKeys fills several pages of a table, batches of switches and chunks of a backup.
func (g *generator) floodWithKeys(s *shard) {
	keys, padding := 700, ""
	if g.oneIn(3) {
		keys, padding = 1200, strings.Repeat("-", api.MaxKey-20)
	}
	g.repeat(s, g.newOp(s, pick(g, wire.Take, wire.Take, wire.Reserve)), keys, func(i int, op *operation) {
		op.key = fmt.Sprint(pick(g, taggedKeys[0], ""), padding, i)
		op.Key = op.key
		if op.Hold != nil {
			op.Hold = g.newHold(op)
		}
	})
	g.fork()
	g.editPolicy()
	g.saveBackup()
	g.restoreBackup()
	g.wait(g.longPause()) // so that the sweep can delete them
}

func (g *generator) floodWithGrants(s *shard) {
	op := g.newOp(s, wire.AddCredits)
	g.repeat(s, op, api.MaxLiveGrants+1, func(i int, op *operation) {
		op.Grant = &wire.Grant{ID: fmt.Sprint("grant", i), Amount: 1}
	})
}

// floodWithLeases gives a new key a huge limit, and leases its tokens one by one.
func (g *generator) floodWithLeases(*shard) {
	const maxLeases = 4096 // of a bucket
	t := g.randomTarget()
	large := api.Limit{Name: "a", Algorithm: api.AlgorithmTokenBucket, Rate: 1e6, Burst: 1e6, Per: g.period()}
	t.policy.overrides["large"] = &api.Override{Key: "large", Limits: []api.Limit{large}}
	g.publish(t.policy, []string{"large"})

	t.key = "large"
	op := operation{Op: wire.Op{Kind: wire.Lease, Key: t.key, Cost: 1}, target: t, set: t.limits()}
	g.repeat(g.shardOf(t.slot()), op, maxLeases+1, func(_ int, op *operation) {
		op.Hold = g.newHold(op)
		op.Hold.Need, op.Hold.TTLMS = 1, 1
	})
}

// floodWithReports reports many takes from a time that a gap has erased.
func (g *generator) floodWithReports(s *shard) {
	if !g.has(4) {
		return
	}
	before := g.wall
	g.wait(g.unit)
	g.skipGap()
	g.repeat(s, g.newOp(s, wire.Sync), 70, func(i int, op *operation) {
		op.Op = wire.Op{Kind: wire.Sync, Key: op.Key, Cost: 1, WantsReceipt: true, SpentAt: before + 1 + int64(i)}
	})
}

// floodSession never acknowledges a reply.
func (g *generator) floodSession(s *shard) {
	const maxReplies = 1024 // of a session
	op := g.newOp(s, wire.Peek)
	var batches []*batch
	for seq := range uint64(maxReplies + 1) {
		b := &batch{Batch: wire.Batch{Session: wire.Session{ID: [16]byte{'f'}, Seq: seq + 1}}}
		b.add(request{op})
		batches = append(batches, b)
	}
	g.send(s, batches...)
}
