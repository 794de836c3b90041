package fsm

import (
	"bytes"
	"strings"
	"testing"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/header"
	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/wire"
	"github.com/rlstore/rlstore/internal/wire/codec"
)

// bodyEntry returns an entry with a valid header and this body.
func bodyEntry(kind uint8, body []byte) []byte {
	return header.Seal(append(header.Begin(nil, kind), body...), 7)
}

func TestAnInvalidEntryStopsTheMachine(t *testing.T) {
	set := testSet("p", 1, 1, second, 5)
	batch := func(change func(b *wire.Batch)) []byte {
		b := batchOf(take("k", 1))
		change(b)
		return entryOf(7, b, set)
	}
	good := batch(func(*wire.Batch) {})
	withByte := func(i int, v byte) []byte {
		e := bytes.Clone(good)
		e[i] = v
		return header.Seal(e, 7)
	}
	flipped := bytes.Clone(good)
	flipped[len(flipped)-1] ^= 1
	notCanonical := codec.AppendBytes([]byte{1}, append(bytes.Clone(set.Encoded), 0))
	for _, tt := range []struct {
		name  string
		entry []byte
		want  string
	}{
		{"empty", nil, "fewer than a header"},
		{"a flipped bit", flipped, "checksum"},
		{"a newer version", withByte(0, 99), "format 99"},
		{"an unknown kind", withByte(1, 63), "unknown entry kind 63"},
		{"a catalog's kind", withByte(1, 64), "unknown entry kind 64"},
		{"no batches", bodyEntry(kindOps, []byte{0}), "no batches"},
		{"more sets than bytes", bodyEntry(kindOps, []byte{200, 1}), "malformed"},
		{"a set that is not canonical", bodyEntry(kindOps, notCanonical), "canonical"},
		{"unknown flags", bodyEntry(kindOps, []byte{0, 16}), "flags"},
		{"a set that is not in the table", bodyEntry(kindOps, []byte{0, 0, 1, 0, 1, 3, 0, 0, 0}), "set 0 of 0"},
		{"a policy that is not in the batch", batch(func(b *wire.Batch) { b.Ops[1] = 1 }), "policy 1 of 1"},
		{"no operations", batch(func(b *wire.Batch) { b.N = 0 }), "0 operations"},
		{"too many operations for the bytes", batch(func(b *wire.Batch) { b.N = 9 }), "malformed"},
		{"an extra operation", batch(func(b *wire.Batch) { b.Add(take("l", 1)); b.N = 1 }), "after its last operation"},
		{"an unknown operation", batch(func(b *wire.Batch) { b.Ops[0] = 0x1f }), "unknown operation"},
		{"an early ack", batch(func(b *wire.Batch) { b.Session = wire.Session{Seq: 1, Acked: 1} }), "acknowledged"},
		{"a tick with a body", bodyEntry(kindTick, []byte{1}), "must have no body"},
		{"ranges cut short", bodyEntry(kindSlots, []byte{1, 1, 0}), "unexpected end"},
		{"too high a slot", EncodeSlots(7, 1, []api.SlotRange{{From: 0, To: api.Slots, Shard: 1}}), "slots 0 to 4096"},
		{"a reversed range", EncodeSlots(7, 1, []api.SlotRange{{From: 2, To: 1, Shard: 1}}), "slots 2 to 1"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			r := newRig(t)
			_, err := r.m.Apply(2, tt.entry)
			if err == nil || !strings.Contains(err.Error(), tt.want) {
				t.Fatalf("got %v, want an error with %q", err, tt.want)
			}
			if _, err := r.m.Apply(3, good); err == nil {
				t.Fatal("the machine applied another entry after the error")
			}
			wantNoSnapshot(t, r.m)
		})
	}
}

func TestTheEntryWriterKeepsEqualSetsOnce(t *testing.T) {
	var w EntryWriter
	for range 2 { // the second time with its memory reused
		w.Reset()
		var b wire.Batch
		b.Add(take("k", 1))
		w.Add(&b, []*policy.Set{testSet("p", 1, 1, second, 5)})
		one := w.Size()
		w.Add(&b, []*policy.Set{testSet("p", 1, 1, second, 5)})
		if grown := w.Size() - one; grown > 16 {
			t.Fatalf("an equal set and an operation took %d bytes, want at most 16", grown)
		}
		if w.Ops() != 2 {
			t.Fatalf("%d operations, want 2", w.Ops())
		}
		e := w.Seal(42)
		if n := w.Size() - len(e); n < 0 || n > 3 {
			t.Fatalf("Size is %d, the entry has %d bytes", w.Size(), len(e))
		}
		if _, timestamp, _, err := header.Open(e); err != nil || timestamp != 42 {
			t.Fatalf("got stamp %d and error %v, want stamp 42", timestamp, err)
		}
		keep := bytes.Clone(e)
		w.Reset()
		w.Add(&b, []*policy.Set{testSet("other", 1, 1, second, 5)})
		w.Seal(43)
		if !bytes.Equal(e, keep) {
			t.Fatal("a sealed entry changed")
		}
	}
}
