package raftnode

import (
	"strings"
	"testing"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/catalogfsm"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/raftnode/peers"
)

func TestStatusNamesANodeThatNeedsMoreMemoryAfterARepair(t *testing.T) {
	m := catalogfsm.New()
	for i, cmd := range []catalogfsm.Command{
		{Init: &catalogfsm.Init{ClusterID: "c", SlotMap: api.EvenSlotMap(2), BucketMemory: 1 << 30, Format: 5, Secret: make([]byte, 16)}},
		{SetPlacement: &catalogfsm.SetPlacement{Placement: catalogfsm.Placement{Holders: [][]string{{"a"}, {"a", "b"}, {"c", "d"}}}}},
		{SetPlacement: &catalogfsm.SetPlacement{Placement: catalogfsm.Placement{
			Version: 1, Holders: [][]string{{"a"}, {"a", "b"}, {"a", "d"}}}}},
	} {
		entry, err := catalogfsm.Encode(1, cmd)
		testutil.Must(t, err)
		_, err = m.Apply(uint64(i+1), entry)
		testutil.Must(t, err)
	}
	var s peers.Status
	s.Memory = 4 << 30
	testutil.Contains(t, "a's warning", strings.Join(memoryWarnings(m.View(), "a", &s), ""), "may use 2GiB", "give it 8GiB")
	testutil.Equal(t, "b's warnings", len(memoryWarnings(m.View(), "b", &s)), 0)
	s.Memory = 8 << 30
	testutil.Equal(t, "a's warnings with enough memory", len(memoryWarnings(m.View(), "a", &s)), 0)
}
