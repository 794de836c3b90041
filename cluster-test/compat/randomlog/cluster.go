package randomlog

import (
	"slices"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/cluster-test/compat/script"
	"github.com/rlstore/rlstore/fsm"
	"github.com/rlstore/rlstore/fsm/header"
	"github.com/rlstore/rlstore/internal/wire"
)

const maxShards = 5

// cluster has the shards that get the entries of a log.
type cluster struct {
	shards   []*shard // shards[i].id is i+1
	routes   []api.SlotRange
	version  uint64 // of routes
	machines int    // the highest number that the script has given to a machine
	lastCopy int    // the machine that copyOfShard has made

	backup []int // the machines of the last backup
}

type shard struct {
	id      uint32
	machine int
	index   uint64 // of its last entry
	epoch   int64  // its cluster time minus clock.elapsed
}

func (g *generator) newMachine() int {
	g.machines++
	return g.machines
}

func (g *generator) timestamp(s *shard) uint64 { return uint64(s.epoch + g.elapsed) }

// busyShard returns the shard of a random bucket.
func (g *generator) busyShard() *shard { return g.shardOf(g.randomTarget().slot()) }

func (g *generator) shardOf(slot uint16) *shard {
	i := slices.IndexFunc(g.routes, func(r api.SlotRange) bool { return r.From <= slot && slot <= r.To })
	return g.shards[g.routes[i].Shard-1]
}

// randomRoutes divides the slots among one to three shards.
func (g *generator) randomRoutes() []api.SlotRange {
	routes := []api.SlotRange{{From: 0, To: api.Slots - 1, Shard: 1}}
	for range pick(g, 0, 0, 0, 1, 1, 2) {
		routes, _ = g.divide(routes)
	}
	return routes
}

// divide gives some slots to a new shard, and returns the shard that had them.
func (g *generator) divide(routes []api.SlotRange) (divided []api.SlotRange, parent uint32) {
	var child uint32
	for _, r := range routes {
		child = max(child, r.Shard+1)
	}
	for {
		slot := pick(g, api.Slot(g.busyKey()), uint16(g.IntN(api.Slots)))
		i := slices.IndexFunc(routes, func(r api.SlotRange) bool { return r.From < slot && slot <= r.To })
		if i < 0 {
			continue
		}
		old := routes[i]
		last := pick(g, slot, old.To, old.To)
		parts := []api.SlotRange{{From: old.From, To: slot - 1, Shard: old.Shard}, {From: slot, To: last, Shard: child}}
		if last < old.To {
			parts = append(parts, api.SlotRange{From: last + 1, To: old.To, Shard: old.Shard})
		}
		return slices.Concat(routes[:i], parts, routes[i+1:]), old.Shard
	}
}

// createCluster replaces all shards with empty ones.
func (g *generator) createCluster(routes []api.SlotRange) {
	g.shards, g.routes, g.version = nil, routes, 1
	callerMemory := 0
	if g.uses(fewCallerBytes) {
		callerMemory = pick(g, 2000, 8000, 30000)
	}
	knowsTimeOfDay := !g.oneIn(20)
	for _, r := range routes {
		for len(g.shards) < int(r.Shard) {
			s := &shard{id: uint32(len(g.shards) + 1), machine: g.newMachine()}
			s.epoch = pick(g, 0, second, g.between(0, hour), 400*day) - g.elapsed
			g.shards = append(g.shards, s)
			g.play(script.Step{Action: script.Create, Machine: s.machine, Shard: s.id, CallerMemory: callerMemory})
			g.apply(s, fsm.EncodeSlots(g.timestamp(s), g.version, routes))
			if knowsTimeOfDay {
				g.apply(s, fsm.EncodeClock(g.timestamp(s), g.wall))
			}
		}
	}
	g.setSecret()
	if g.uses(littleMemory) {
		g.limitMemory()
	}
	if g.oneIn(2) {
		g.setWebhook()
	}
}

// apply appends an entry to a shard's log.
func (g *generator) apply(s *shard, entry []byte) []script.Fact {
	return g.applyInto(s, entry, 0)
}

// applyInto is like apply. If the entry is a fork, the child's machine gets a number.
func (g *generator) applyInto(s *shard, entry []byte, child int) []script.Fact {
	header.SetFormat(entry, g.format)
	s.index += pick[uint64](g, 1, 1, 1, 2) // Raft has entries of its own
	g.lastEntry = entry
	return g.play(script.Step{Action: script.Apply, Machine: s.machine, Index: s.index, Data: entry, Into: child})
}

// upgrade makes the cluster use a format. The shards switch with their next entries, so a backup may have both formats.
func (g *generator) upgrade(format uint8) {
	if format <= g.format {
		return
	}
	g.format = format
	g.setSecret()
	if g.oneIn(3) {
		g.tick()
		g.saveBackup()
	}
}

// setSecret gives all shards the secret for their receipts.
func (g *generator) setSecret() {
	if g.format < 5 {
		return
	}
	secret := wire.Secret{byte(g.between(1, 3))} // so that a restore may bring another one
	for _, s := range g.shards {
		g.apply(s, fsm.EncodeSecret(g.timestamp(s), secret))
	}
}

func (g *generator) fork() {
	if g.format < 4 || len(g.shards) == maxShards {
		return
	}
	routes, parentID := g.divide(g.routes)
	parent := g.shards[parentID-1]
	id := uint32(len(g.shards) + 1)
	moved := routes[slices.IndexFunc(routes, func(r api.SlotRange) bool { return r.Shard == id })]
	fork := fsm.Fork{Version: g.version + 1, Child: id, From: moved.From, To: moved.To, Founders: []string{"n1", "n2"}}
	fork.MemoryLimit = pick(g, 0, 0, g.memoryLimit())

	machine := g.newMachine()
	g.applyInto(parent, fsm.EncodeFork(g.timestamp(parent), fork), machine)
	if g.player.Machine(machine) == nil {
		return
	}
	g.shards = append(g.shards, &shard{id: id, machine: machine, index: parent.index, epoch: parent.epoch})
	g.routes, g.version = routes, fork.Version
	g.snapshot(parent.machine)
	g.snapshot(machine)
	if g.oneIn(4) { // it must have no effect
		g.applyInto(parent, fsm.EncodeFork(g.timestamp(parent), fork), g.newMachine())
	}
}

// disownSlots takes a slot from its shard for one entry.
func (g *generator) disownSlots() {
	slot := g.randomTarget().slot()
	s := g.shardOf(slot)
	others := []api.SlotRange{{From: 0, To: max(slot, 1) - 1, Shard: s.id}, {From: slot, To: slot, Shard: s.id + 1}}
	g.apply(s, fsm.EncodeSlots(g.timestamp(s), g.version, others))
	g.sendOperations(s)
	g.apply(s, fsm.EncodeSlots(g.timestamp(s), g.version, g.routes))
}

func (g *generator) memoryLimit() int64 { return pick(g, 1, g.between(1, 3000), g.between(1, 12000)) }

func (g *generator) limitMemory() {
	limit := pick(g, 0, g.memoryLimit(), g.memoryLimit())
	for _, s := range g.shards {
		g.apply(s, fsm.EncodeMemoryLimit(g.timestamp(s), limit))
	}
}

func (g *generator) setWebhook() {
	if g.format < 4 { // the entry would stop the shards
		return
	}
	g.revision++
	revision := pick(g, g.revision, g.revision, g.revision, 1)
	seed := pick(g, 0, g.Uint64(), g.Uint64(), g.Uint64())
	for _, s := range g.shards {
		g.apply(s, fsm.EncodeWebhook(g.timestamp(s), revision, seed))
	}
}

func (g *generator) acknowledge() {
	if g.format < 4 { // the entry would stop the shard
		return
	}
	s := g.busyShard()
	acks := []fsm.Ack{{Dropped: true}} // no warning has this id
	for _, item := range g.player.Machine(s.machine).Outbox().All() {
		if g.oneIn(2) {
			acks = append(acks, fsm.Ack{ID: item.ID(), Dropped: g.oneIn(3)})
		}
	}
	g.apply(s, fsm.EncodeAcks(g.timestamp(s), acks))
}

func (g *generator) reload() {
	g.play(script.Step{Action: script.Reload, Machine: g.busyShard().machine})
}
