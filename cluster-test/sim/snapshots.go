package sim

import (
	"bytes"
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/cluster-test/check"
	"github.com/rlstore/rlstore/fsm"
	"github.com/rlstore/rlstore/fsm/catalogfsm"
	"github.com/rlstore/rlstore/raftnode/replica"
	"github.com/rlstore/rlstore/snapshot"
)

// checkSnapshots replays the log up to each snapshot on each disk. The bytes must be equal.
func (w *world) checkSnapshots() {
	logs, children := check.Logs(w.replicas), map[uint32]replica.StateMachine{}
	for group := range uint32(api.MaxShards + 1) { // a child has a higher id than its parent
		owners := map[*snapshotFile]string{}
		for _, n := range w.nodes {
			for _, f := range n.disk.snapshots()[group] {
				owners[f] = n.id
			}
		}
		m, log := newMachine(group), logs[group]
		if child, ok := children[group]; ok {
			m = child
		}
		replayTo := func(index uint64) {
			for ; len(log) > 0 && log[0].Index <= index; log = log[1:] {
				result, _ := m.Apply(log[0].Index, log[0].Data) // package check reports an error
				if a, _ := result.(*fsm.Applied); a != nil && a.Forked != nil {
					children[a.Forked.Child] = replica.Adapt(a.Forked.Machine)
				}
			}
		}
		byIndex := func(a, b *snapshotFile) int { return cmp.Compare(a.meta.Index, b.meta.Index) }
		for _, f := range slices.SortedFunc(maps.Keys(owners), byIndex) {
			if replayTo(f.meta.Index); !bytes.Equal(encodeSnapshot(m.Capture()), f.data) {
				w.t.Errorf("group %d: the snapshot of %s at index %d differs from a replay of the log",
					group, owners[f], f.meta.Index)
			}
		}
		replayTo(math.MaxUint64)
	}
}

func newMachine(group uint32) replica.StateMachine {
	if group == 0 {
		return replica.Adapt(catalogfsm.New())
	}
	return replica.Adapt(fsm.New(group, fsm.Options{CallerMemory: callerMemory}))
}

// encodeSnapshot returns the snapshot, or the error as text.
func encodeSnapshot(c snapshot.Capture) []byte {
	defer c.Release()
	var b bytes.Buffer
	if _, err := c.WriteTo(&b); err != nil {
		return fmt.Appendf(nil, "no snapshot: %v", err)
	}
	return b.Bytes()
}
