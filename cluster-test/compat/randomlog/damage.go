package randomlog

import (
	"bytes"
	"slices"

	"github.com/rlstore/rlstore/cluster-test/compat/script"
	"github.com/rlstore/rlstore/fsm"
	"github.com/rlstore/rlstore/fsm/header"
	"github.com/rlstore/rlstore/snapshot"
)

// Damaged data may stop a machine. So only copies of shards get it.

func (g *generator) copyOfShard() *shard {
	original := g.busyShard()
	s := *original
	s.machine = g.newMachine()
	g.lastCopy = s.machine
	g.play(script.Step{Action: script.Copy, Machine: original.machine, Into: s.machine})
	return &s
}

// applyDamagedEntry repeats the last entry with one change.
func (g *generator) applyDamagedEntry() {
	s := g.copyOfShard()
	entry := slices.Clone(g.lastEntry)
	switch g.IntN(8) {
	case 0:
		const kindOffset = 1
		entry[kindOffset] = byte(g.IntN(16))
	case 1:
		header.SetFormat(entry, pick(g, 0, 1, 2, 3, 4, g.format, 200))
	default:
		entry = append(entry[:header.Size], g.damaged(entry[header.Size:])...)
	}
	entry = header.Seal(entry, g.timestamp(s))
	if g.oneIn(10) {
		entry = g.damaged(entry)
	}
	step := script.Step{Action: script.Apply, Machine: s.machine, Index: s.index + 1, Data: entry, Into: g.newMachine()}
	g.play(step)
	g.snapshot(s.machine)
	g.play(step) // it must fail, because it has the same index
}

// loadForgedSnapshot loads a snapshot with one change, which may leave a corrupt bucket, and then uses the machine.
func (g *generator) loadForgedSnapshot() {
	s := g.copyOfShard()
	written := named(script.SnapshotBytes, g.log.Facts[len(g.log.Facts)-1])
	if len(written) == 0 {
		return
	}
	for range 5 {
		if !failed(g.play(script.Step{Action: script.Load, Machine: s.machine, Data: g.forged(written[0].Data)})) {
			break
		}
	}
	g.listOn(s, g.busyPolicy(), "")
	g.sendOperations(s)
	g.apply(s, fsm.EncodeTick(g.timestamp(s)))
	g.snapshot(s.machine)
}

func (g *generator) restoreForgedChunk(id uint64, chunks []script.Fact) {
	if len(chunks) == 0 {
		return
	}
	s := g.copyOfShard()
	g.sendChunks(s, id, []script.Fact{{Shard: s.id, Data: g.forged(pick(g, chunks...).Data)}})
	g.apply(s, fsm.EncodeRestoreEnd(g.timestamp(s), id, true))
	g.snapshot(s.machine)
}

// forged returns a copy of a snapshot with one change. Usually, its checksums are right.
func (g *generator) forged(data []byte) []byte {
	r, err := snapshot.NewReader(bytes.NewReader(data))
	if err != nil || g.oneIn(20) {
		return g.damaged(data)
	}
	var file bytes.Buffer
	w := snapshot.NewWriter(&file, r.Header())
	untilChange := g.IntN(len(data))                    // in bytes, so that long records get more changes
	_ = r.Each(func(kind uint8, payload []byte) error { // the machine has just written it
		if 0 <= untilChange && untilChange < len(payload) {
			payload = g.damaged(payload)
		}
		untilChange -= len(payload) + 1
		return w.Record(kind, payload)
	})
	_ = w.Close() // a buffer doesn't fail
	return file.Bytes()
}

// damaged returns a copy of data with one change.
func (g *generator) damaged(data []byte) []byte {
	data = slices.Clone(data)
	if len(data) == 0 || g.oneIn(12) {
		return append(data, 0)
	}
	i := g.IntN(len(data))
	if g.oneIn(12) {
		return data[:i]
	}
	data[i] += pick[byte](g, 1, 255, 128, 1<<g.IntN(8))
	return data
}
