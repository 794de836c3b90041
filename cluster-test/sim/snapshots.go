package sim

import (
	"bytes"
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/rlstore/rlstore/cluster-test/check"
	"github.com/rlstore/rlstore/fsm"
	"github.com/rlstore/rlstore/fsm/catalogfsm"
	"github.com/rlstore/rlstore/snapshot"
)

// checkSnapshots replays the log up to each snapshot on each disk. The bytes must be equal.
func (w *world) checkSnapshots(replicas []*check.Replica) (wrong []string) {
	for group := range uint32(w.shards + 1) {
		log := entriesOf(replicas, group)
		for _, n := range w.nodes {
			for _, f := range n.disk.snapshots()[group] {
				m := newMachine(group)
				for _, e := range log {
					if e.Index > f.meta.Index {
						break
					}
					if _, err := m.Apply(e.Index, e.Data); err != nil {
						return append(wrong, fmt.Sprintf("group %d: replaying the log failed: %v", group, err))
					}
				}
				if !bytes.Equal(encodeSnapshot(m.Capture()), f.data) {
					wrong = append(wrong, fmt.Sprintf("group %d: the snapshot of %s at index %d differs from a replay of the log",
						group, n.id, f.meta.Index))
				}
			}
		}
	}
	return wrong
}

// entriesOf returns the log of a group.
func entriesOf(replicas []*check.Replica, group uint32) []check.Entry {
	log := map[uint64]check.Entry{}
	for _, r := range replicas {
		for _, e := range r.Entries {
			if e.Group == group {
				log[e.Index] = e
			}
		}
	}
	return slices.SortedFunc(maps.Values(log), func(a, b check.Entry) int { return cmp.Compare(a.Index, b.Index) })
}

func newMachine(group uint32) fsm.AnyMachine {
	if group == 0 {
		return fsm.Adapt(catalogfsm.New())
	}
	return fsm.Adapt(fsm.New(group))
}

// encodeSnapshot returns the snapshot, or the error as text.
func encodeSnapshot(c snapshot.State) []byte {
	defer c.Release()
	var b bytes.Buffer
	if _, err := c.WriteTo(&b); err != nil {
		return fmt.Appendf(nil, "no snapshot: %v", err)
	}
	return b.Bytes()
}
