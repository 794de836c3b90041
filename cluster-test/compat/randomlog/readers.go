package randomlog

import (
	"slices"

	"github.com/rlstore/rlstore/cluster-test/compat/script"
	"github.com/rlstore/rlstore/internal/wire"
)

func (g *generator) snapshot(machine int) {
	g.play(script.Step{Action: script.Snapshot, Machine: machine})
}

func (g *generator) capture() {
	g.play(script.Step{Action: script.Capture, Machine: g.busyShard().machine})
}

func (g *generator) stalePeek() {
	s := g.busyShard()
	op := g.newOp(s, wire.Peek)
	if g.uses(invalidOps) {
		g.spoil(&op)
	}
	limits := &script.Policy{Set: op.set.Encoded}
	g.play(script.Step{Action: script.Peek, Machine: s.machine, Data: wire.AppendOp(nil, op.Op), Policy: limits})
}

func (g *generator) list() {
	t := g.randomTarget()
	g.listOn(g.shardOf(t.slot()), t.policy, pick(g, "", t.key))
}

func (g *generator) listOn(s *shard, p *namedPolicy, key string) {
	timestamp := g.timestamp(s) + uint64(pick(g, 0, 0, g.unit, g.longPause()))
	g.play(script.Step{Action: script.List, Machine: s.machine, Policy: g.editionOf(p).encode(), Key: key, Timestamp: timestamp})
}

func (g *generator) inspect() { g.inspectShard(g.busyShard()) }

func (g *generator) inspectShard(s *shard) {
	g.play(script.Step{Action: script.Inspect, Machine: s.machine, Timestamp: g.timestamp(s)})
}

func (g *generator) replayTake() {
	t := g.randomTarget()
	set := t.limits()
	hasNewerRules := func(l wire.Limit) bool { return l.StartsOn != 0 || l.IsClosed() || l.Algorithm == wire.SlidingWindow }
	if set.AllMeters() != nil || set.CreditLimit() >= 0 || slices.ContainsFunc(set.Limits, hasNewerRules) { // a replay has the newest rules
		return
	}
	limits := &script.Policy{Set: t.limits().Encoded}
	g.play(script.Step{Action: script.ReplayTake, Policy: limits, Key: t.key, Cost: g.cost(), Timestamp: uint64(g.wall)})
}

// readEverything ends a log.
func (g *generator) readEverything() {
	for _, s := range g.shards {
		g.snapshot(s.machine)
		g.inspectShard(s)
		for _, p := range g.policies {
			g.listOn(s, p, "")
		}
	}
}
