package fsm

import (
	"bytes"
	"io"
	"testing"

	"github.com/rlstore/rlstore/fsm/header"
	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/internal/wire"
)

// rig applies entries to a machine and decodes the results.
type rig struct {
	t     testing.TB
	m     *Machine
	index uint64
	last  *Applied // result of the last entry
	entry []byte   // that entry
}

const testShard = 1

// newRig returns a rig whose machine owns every slot.
func newRig(t testing.TB) *rig { return newRigWithOptions(t, Options{}) }

func newRigWithOptions(t testing.TB, o Options) *rig {
	r := &rig{t: t, m: New(testShard, o)}
	r.apply(ownAllSlots(header.Newest))
	return r
}

func (r *rig) apply(entry []byte) [][]byte {
	r.index++
	r.entry, r.last = entry, must(r.m.Apply(r.index, entry))
	return r.last.Replies
}

// applyBatch applies an entry with one batch and decodes its reply.
func (r *rig) applyBatch(timestamp uint64, b *wire.Batch, sets ...*policy.Set) ([]wire.Result, *wire.Reply) {
	return decodeReply(r.apply(entryOf(timestamp, b, sets...))[0])
}

func decodeReply(b []byte) (results []wire.Result, reply *wire.Reply) {
	reply = must(wire.DecodeReply(b))
	for res := (wire.Result{}); must(reply.Next(&res)); res = (wire.Result{}) {
		results = append(results, res)
	}
	return results, reply
}

// must panics if err is not nil.
func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// applyOp applies an entry with one operation and returns its result.
func (r *rig) applyOp(timestamp uint64, s *policy.Set, op wire.Op) wire.Result {
	res, _ := r.applyBatch(timestamp, batchOf(op), s)
	return res[0]
}

// stalePeek returns the state of a bucket.
func stalePeek(m *Machine, s *policy.Set, key string) wire.Result {
	res, _ := decodeReply(m.StalePeek(peek(key), s))
	return res[0]
}

// restart replaces the machine with one that has loaded its snapshot, and checks that nothing was lost.
func (r *rig) restart() {
	r.t.Helper()
	file := takeSnapshot(r.t, r.m)
	r.m = loadSnapshot(r.t, r.m, file)
	if !bytes.Equal(takeSnapshot(r.t, r.m), file) {
		r.t.Fatal("the restarted machine's snapshot differs from the original")
	}
}

// cloneMachine copies a machine by way of a snapshot.
func cloneMachine(t testing.TB, m *Machine) *Machine {
	t.Helper()
	return loadSnapshot(t, m, takeSnapshot(t, m))
}

// loadSnapshot loads a file into a new machine with the same shard and options as like.
func loadSnapshot(t testing.TB, like *Machine, file []byte) *Machine {
	t.Helper()
	m := New(like.shard, like.options)
	testutil.Must(t, m.LoadSnapshot(bytes.NewReader(file)))
	return m
}

func takeSnapshot(t testing.TB, m *Machine) []byte {
	t.Helper()
	c := m.Capture()
	defer c.Release()
	var file bytes.Buffer
	if n := must(c.WriteTo(&file)); n != int64(file.Len()) {
		t.Fatalf("WriteTo counts %d of %d bytes", n, file.Len())
	}
	return file.Bytes()
}

// wantNoSnapshot checks that a damaged or stopped machine refuses to write a snapshot.
func wantNoSnapshot(t *testing.T, m *Machine) {
	t.Helper()
	c := m.Capture()
	defer c.Release()
	if _, err := c.WriteTo(io.Discard); err == nil {
		t.Error("the machine wrote a snapshot")
	}
}
