package fsm

import (
	"bytes"
	"slices"
	"testing"

	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/wire"
)

// rig applies entries to a machine and decodes the results.
type rig struct {
	t     testing.TB
	m     *Machine
	index uint64
	last  *Applied // result of the last entry
	w     EntryWriter
}

const testShard = 1

// newRig returns a rig whose machine owns every slot.
func newRig(t testing.TB) *rig {
	r := &rig{t: t, m: New(testShard)}
	r.apply(ownAllSlots())
	return r
}

func (r *rig) apply(entry []byte) [][]byte {
	r.t.Helper()
	r.index++
	a, err := r.m.Apply(r.index, entry)
	if err != nil {
		r.t.Fatal(err)
	}
	r.last = a
	return a.Replies
}

// applyBatch applies an entry with one batch and decodes its reply.
func (r *rig) applyBatch(stamp uint64, b *wire.Batch, sets ...*policy.Set) ([]wire.Result, *wire.Reply) {
	r.t.Helper()
	r.w.Reset()
	r.w.Add(b, sets)
	return decodeReply(r.t, r.apply(r.w.Seal(stamp))[0])
}

func decodeReply(t testing.TB, b []byte) ([]wire.Result, *wire.Reply) {
	t.Helper()
	reply, err := wire.DecodeReply(b)
	if err != nil {
		t.Fatal(err)
	}
	var out []wire.Result
	for {
		var res wire.Result
		more, err := reply.Next(&res)
		if err != nil {
			t.Fatal(err)
		}
		if !more {
			return out, reply
		}
		out = append(out, res)
	}
}

// applyOp applies an entry with one operation and returns its result.
func (r *rig) applyOp(stamp uint64, s *policy.Set, op wire.Op) wire.Result {
	r.t.Helper()
	res, _ := r.applyBatch(stamp, batchOf(op), s)
	return res[0]
}

// restart replaces the machine with one restored from its snapshot, and checks that nothing was lost.
func (r *rig) restart() {
	r.t.Helper()
	file := takeSnapshot(r.t, r.m)
	r.m = loadSnapshot(r.t, r.m.shard, file)
	if !bytes.Equal(takeSnapshot(r.t, r.m), file) {
		r.t.Fatal("the restored machine's snapshot differs from the original")
	}
}

// cloneMachine copies a machine by way of a snapshot.
func cloneMachine(t testing.TB, m *Machine) *Machine {
	t.Helper()
	return loadSnapshot(t, m.shard, takeSnapshot(t, m))
}

func loadSnapshot(t testing.TB, shard uint32, file []byte) *Machine {
	t.Helper()
	m := New(shard)
	if err := m.LoadSnapshot(bytes.NewReader(file)); err != nil {
		t.Fatal(err)
	}
	return m
}

func takeSnapshot(t testing.TB, m *Machine) []byte {
	t.Helper()
	c := m.Capture()
	defer c.Release()
	var file bytes.Buffer
	n, err := c.WriteTo(&file)
	if err != nil {
		t.Fatal(err)
	}
	if n != int64(file.Len()) {
		t.Fatalf("WriteTo counts %d of %d bytes", n, file.Len())
	}
	return file.Bytes()
}

var statusNames = map[wire.Status]string{
	wire.StatusAllowed: "allowed", wire.StatusDenied: "denied", wire.StatusState: "state",
	wire.StatusRefunded: "refunded", wire.StatusReset: "reset", wire.StatusHeld: "held", wire.StatusLeased: "leased",
	wire.StatusSettled: "settled", wire.StatusReleased: "released", wire.StatusRenewed: "renewed",
}

// checkResult checks a result's status and the tokens left in each limit.
func checkResult(t *testing.T, what string, r wire.Result, status wire.Status, left ...int64) {
	t.Helper()
	sameTokens := slices.EqualFunc(r.Limits, left, func(v wire.LimitValues, n int64) bool { return v.Remaining == n })
	if r.Status != status || r.Duplicate || !sameTokens {
		t.Errorf("%s: got %+v, want %s with %v left", what, r, statusNames[status], left)
	}
}
