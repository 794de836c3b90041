package fsm

import (
	"bytes"
	"testing"
)

func TestADamagedSnapshotChangesNothing(t *testing.T) {
	log := newLogMaker(1, 50)
	r := newRig(t)
	for r.index < 99 {
		r.apply(log.entry())
	}
	m := r.m
	file := takeSnapshot(t, m)
	for i := 0; i < len(file); i += 1 + len(file)/5 {
		bad := bytes.Clone(file)
		bad[i] ^= 0x10
		if err := m.Restore(bytes.NewReader(bad)); err == nil {
			t.Fatalf("Restore accepted a snapshot with byte %d of %d changed", i, len(file))
		}
		if err := m.Restore(bytes.NewReader(file[:i])); err == nil {
			t.Fatalf("Restore accepted a snapshot with only %d of %d bytes", i, len(file))
		}
	}
	if !bytes.Equal(file, takeSnapshot(t, m)) {
		t.Fatal("a failed restore changed the state")
	}
}

func TestRestoreRejectsAnotherShardsSnapshot(t *testing.T) {
	file := takeSnapshot(t, newRig(t).m)
	if err := NewBuckets(testShard + 1).Restore(bytes.NewReader(file)); err == nil {
		t.Fatal("another shard restored the snapshot")
	}
}
