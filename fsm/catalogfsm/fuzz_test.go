package catalogfsm

import (
	"bytes"
	"testing"

	"github.com/rlstore/rlstore/fsm/header"
)

// FuzzEntry checks that no entry causes a panic, that one with an error has no effect, and that a
// snapshot has the resulting catalog.
func FuzzEntry(f *testing.F) {
	c, log := testLog(f)
	for _, e := range log {
		f.Add(e[header.Size:])
	}
	base, index := c.View(), uint64(len(log))
	f.Fuzz(func(t *testing.T, body []byte) {
		c, two := machineAt(base, index), machineAt(base, index)
		e := sealed(1, entryKind, string(body))
		res, err := c.Apply(index+1, e)
		if _, err2 := two.Apply(index+1, e); (err == nil) != (err2 == nil) {
			t.Fatalf("one machine says %v, the other %v", err, err2)
		}
		switch {
		case err != nil:
			if _, err := c.Apply(index+2, log[1]); err == nil {
				t.Fatal("it applied another entry after that")
			}
		case res.Err != nil || res.Unchanged:
		case c.View().Index != index+1:
			t.Fatalf("%+v, but the last change is of index %d", res, c.View().Index)
		default:
			after := snapshotOf(t, c)
			if !bytes.Equal(snapshotOf(t, two), after) {
				t.Fatal("the machines differ")
			}
			again := New()
			if err := again.Restore(bytes.NewReader(after)); err != nil || !bytes.Equal(snapshotOf(t, again), after) {
				t.Fatalf("the restored state differs: %v", err)
			}
			return
		}
		if c.View() != base {
			t.Fatal("the catalog has changed")
		}
	})
}

// machineAt returns a machine with the state v.
func machineAt(v *View, index uint64) *Machine {
	c := New()
	c.view.Store(v)
	c.index = index
	return c
}
