package sim

import (
	"bytes"
	"fmt"

	"github.com/rlstore/rlstore/cluster-test/check"
	"github.com/rlstore/rlstore/fsm"
	"github.com/rlstore/rlstore/fsm/catalogfsm"
	"github.com/rlstore/rlstore/raftnode/replica"
	"github.com/rlstore/rlstore/snapshot"
)

// checkSnapshots replays the log up to each snapshot on each disk. The bytes must be equal.
func (w *world) checkSnapshots() {
	for group, log := range check.Logs(w.replicas) {
		for _, n := range w.nodes {
			for _, f := range n.disk.snapshots()[group] {
				m := newMachine(group)
				for _, e := range log {
					if e.Index > f.meta.Index {
						break
					}
					if _, err := m.Apply(e.Index, e.Data); err != nil {
						return // package check reports that
					}
				}
				if !bytes.Equal(encodeSnapshot(m.Capture()), f.data) {
					w.t.Errorf("group %d: the snapshot of %s at index %d differs from a replay of the log",
						group, n.id, f.meta.Index)
				}
			}
		}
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
