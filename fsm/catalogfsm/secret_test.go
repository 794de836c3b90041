package catalogfsm

import (
	"bytes"
	"testing"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/internal/wire"
)

func TestAClusterKeepsItsFirstSecret(t *testing.T) {
	secretOf := func(b byte) []byte { return bytes.Repeat([]byte{b}, len(wire.Secret{})) }
	want := func(when string, m *Machine, secret []byte) {
		t.Helper()
		got, _ := m.View().Secret()
		testutil.Equal(t, "the secret "+when, got, wire.Secret(secret))
	}
	for _, cmd := range []SetFormat{{Format: 5}, {Format: 4, Secret: secretOf(1)}, {Format: 5, Secret: []byte{1}}} {
		if _, err := Encode(0, Command{SetFormat: &cmd}); err == nil {
			t.Errorf("%+v was accepted", cmd)
		}
	}

	m := New()
	applyNext(t, m, 0, Command{Init: &Init{ClusterID: "c", SlotMap: api.EvenSlotMap(1), Format: 4}})
	applyNext(t, m, 0, Command{SetFormat: &SetFormat{Format: 5, Secret: secretOf(1)}})
	applyNext(t, m, 0, Command{SetFormat: &SetFormat{Format: 5, Secret: secretOf(2)}})
	want("after two upgrades", m, secretOf(1))
	want("after a restart", restart(t, m), secretOf(1))

	other := New()
	applyNext(t, other, 0, Command{Init: &Init{ClusterID: "d", SlotMap: api.EvenSlotMap(1), Format: 5, Secret: secretOf(3)}})
	applyNext(t, m, 0, Command{BeginRestore: &BeginRestore{}})
	id := m.View().PendingRestoreID()
	applyNext(t, m, 0, Command{AddRestoreChunk: &AddRestoreChunk{ID: id, Data: takeSnapshot(t, other)}})
	applyNext(t, m, 0, Command{FinishRestore: &FinishRestore{ID: id}})
	testutil.Equal(t, "the last restore", m.View().LastRestoreID, id)
	want("after a restore", m, secretOf(1))

	recovery := Recovery{ClusterID: "e", Format: 5, Secret: secretOf(4), SlotMap: api.EvenSlotMap(1)}
	lost := New()
	for _, m := range []*Machine{m, lost} {
		_, err := m.Recover(recovery)
		testutil.Must(t, err)
	}
	want("after a recovery", m, secretOf(1))
	want("of a lost catalog", lost, secretOf(4))
}
