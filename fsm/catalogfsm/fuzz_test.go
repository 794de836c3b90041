package catalogfsm

import (
	"bytes"
	"testing"

	"github.com/rlstore/rlstore/fsm/header"
)

// FuzzEntry checks that no entry causes a panic, that a failed entry has no effect, and that a snapshot
// preserves the resulting catalog.
func FuzzEntry(f *testing.F) {
	m, log := sampleCatalog(f)
	for _, e := range log {
		f.Add(e[header.Size:])
	}
	base, index := m.View(), uint64(len(log))
	f.Fuzz(func(t *testing.T, body []byte) {
		m, two := machineAt(base, index), machineAt(base, index)
		e := rawEntry(1, entryKind, string(body))
		res, err := m.Apply(index+1, e)
		if _, err2 := two.Apply(index+1, e); (err == nil) != (err2 == nil) {
			t.Fatalf("one machine says %v, the other %v", err, err2)
		}
		switch {
		case err != nil || res.Err != nil || res.Unchanged:
		case m.View().Index != index+1:
			t.Fatalf("after %+v, the last change has index %d, want %d", res, m.View().Index, index+1)
		default:
			if !bytes.Equal(takeSnapshot(t, two), takeSnapshot(t, restart(t, m))) {
				t.Fatal("the machines differ")
			}
			return
		}
		if m.View() != base {
			t.Fatal("the catalog has changed")
		}
	})
}

// machineAt returns a machine with the state v.
func machineAt(v *View, index uint64) *Machine {
	m := New()
	m.view.Store(v)
	m.index = index
	return m
}
