package randomlog

import (
	"slices"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/cluster-test/compat/script"
	"github.com/rlstore/rlstore/fsm"
)

func (g *generator) saveBackup() {
	g.backup, g.changes = nil, nil
	for _, s := range g.shards {
		machine := g.newMachine()
		g.play(script.Step{Action: script.Backup, Machine: s.machine, Into: machine})
		g.backup = append(g.backup, machine)
	}
}

// restoreBackup restores the last backup into the same cluster, or into a new one with other shards. The callers still
// have their receipts and holds from the time that this erases.
func (g *generator) restoreBackup() {
	if g.backup == nil {
		g.saveBackup()
	}
	g.wait(pick(g, 0, g.pace, g.unit, g.longPause()))
	if g.oneIn(2) {
		g.createCluster(g.randomRoutes())
	}
	var chunks []script.Fact
	for _, machine := range g.backup {
		if !g.oneIn(5) {
			g.catchUp(machine)
		}
		facts := g.play(script.Step{Action: script.Split, Machine: machine, Routes: g.routes})
		chunks = append(chunks, named(script.Chunk, facts)...)
	}
	g.backup = nil

	g.revision++
	id := g.revision
	for _, s := range g.shards {
		g.sendChunks(s, id, chunks)
	}
	if g.oneIn(3) {
		g.meanwhile()
	}
	if g.oneIn(10) {
		g.restoreForgedChunk(id+1, chunks)
	}
	replace := !g.oneIn(10)
	for _, s := range g.shards {
		g.apply(s, fsm.EncodeRestoreEnd(g.timestamp(s), id, replace))
		g.snapshot(s.machine)
	}
	if g.oneIn(5) { // it must have no effect
		s := g.busyShard()
		g.apply(s, fsm.EncodeRestoreEnd(g.timestamp(s), pick(g, id, 0), true))
	}
}

// catchUp brings a machine that is not a replica to the present.
func (g *generator) catchUp(machine int) {
	g.play(script.Step{Action: script.PassTime, Machine: machine, Changes: slices.Clone(g.changes), Wall: g.wall})
	g.snapshot(machine)
}

func (g *generator) sendChunks(s *shard, id uint64, chunks []script.Fact) {
	g.apply(s, fsm.EncodeRestoreChunk(g.timestamp(s), id, 0, nil))
	number := 0
	for _, chunk := range chunks {
		if chunk.Shard != s.id {
			continue
		}
		number++
		for range pick(g, 1, 1, 1, 2) { // a repeated chunk must have no effect
			g.apply(s, fsm.EncodeRestoreChunk(g.timestamp(s), id, number, chunk.Data))
		}
	}
}

// meanwhile uses the cluster while a restore is in progress.
func (g *generator) meanwhile() {
	g.wait(pick(g, g.pace, g.unit, 3*g.unit))
	g.sendOperations(g.busyShard())
	g.inspect()
	pick(g, g.reload, g.forkCopy, g.tick)()
}

// forkCopy forks only a copy of a shard. Nodes don't fork during a restore, because both sides would get all its keys.
func (g *generator) forkCopy() {
	s, child := g.copyOfShard(), g.newMachine()
	fork := fsm.Fork{Version: g.version + 1, Child: maxShards + 1, To: api.Slot(g.busyKey())}
	if !failed(g.applyInto(s, fsm.EncodeFork(g.timestamp(s), fork), child)) {
		g.snapshot(child)
	}
}

// recoverCluster stops all shards for a while, and continues with a slot map that may have a shard more.
func (g *generator) recoverCluster() {
	if g.format < 3 {
		return
	}
	g.format = max(g.format, 4) // Reassign upgrades a shard
	g.wait(pick(g, 0, g.unit, g.longPause()))
	if len(g.shards) < maxShards && !g.oneIn(3) {
		g.routes, _ = g.divide(g.routes)
	}
	g.version++
	childID := uint32(len(g.shards) + 1)
	for _, s := range g.shards {
		g.catchUp(s.machine)
		children := g.machines
		g.machines += maxShards
		g.play(script.Step{Action: script.Reassign, Machine: s.machine, Routes: g.routes, Version: g.version, Into: children})
		g.snapshot(s.machine)
		if child := children + int(childID); g.player.Machine(child) != nil {
			g.shards = append(g.shards, &shard{id: childID, machine: child, index: s.index, epoch: s.epoch})
			g.snapshot(child)
		}
	}
}
