package randomlog

import (
	"slices"

	"github.com/rlstore/rlstore/cluster-test/compat/script"
	"github.com/rlstore/rlstore/fsm/header"
)

// applyDamagedEntry changes the last entry, and applies it to a copy of a shard, which may stop.
func (g *generator) applyDamagedEntry() {
	s, machine := g.busyShard(), g.newMachine()
	g.play(script.Step{Action: script.Copy, Machine: s.machine, Into: machine})

	entry := slices.Clone(g.lastEntry)
	if g.oneIn(4) {
		const kindOffset = 1
		entry[kindOffset] = byte(g.IntN(15))
	} else {
		entry = append(entry[:header.Size], g.damaged(entry[header.Size:])...)
	}
	step := script.Step{Action: script.Apply, Machine: machine, Index: s.index + 1, Into: g.newMachine()}
	step.Data = header.Seal(entry, g.stamp(s))
	g.play(step)
	g.snapshot(machine)
	g.play(step) // it must fail, because it has the same index
}

// damaged returns a copy of data with one change.
func (g *generator) damaged(data []byte) []byte {
	data = slices.Clone(data)
	if len(data) == 0 || g.oneIn(8) {
		return append(data, 0)
	}
	i := g.IntN(len(data))
	if g.oneIn(8) {
		return data[:i]
	}
	data[i] += pick[byte](g, 1, 255, 128, 1<<g.IntN(8))
	return data
}
