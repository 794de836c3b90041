package capacity

import (
	"strings"
	"testing"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm"
	"github.com/rlstore/rlstore/fsm/catalogfsm"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

func TestStatusNamesANodeThatNeedsMoreMemoryAfterARepair(t *testing.T) {
	m := catalogfsm.New()
	for i, cmd := range []catalogfsm.Command{
		{Init: &catalogfsm.Init{ClusterID: "c", SlotMap: api.EvenSlotMap(2), BucketMemory: 1 << 30, Format: 5, Secret: make([]byte, 16)}},
		{SetPlacement: &catalogfsm.SetPlacement{Placement: catalogfsm.Placement{AssignedNodes: [][]string{{"a"}, {"a", "b"}, {"c", "d"}}}}},
		{SetPlacement: &catalogfsm.SetPlacement{Placement: catalogfsm.Placement{
			Version: 1, AssignedNodes: [][]string{{"a"}, {"a", "b"}, {"a", "d"}}}}},
	} {
		entry, err := catalogfsm.Encode(1, cmd)
		testutil.Must(t, err)
		_, err = m.Apply(uint64(i+1), entry)
		testutil.Must(t, err)
	}
	var memory int64
	memory = 4 << 30
	testutil.Contains(t, "a's warning", strings.Join(NodeWarnings(m.View(), "a", memory), ""), "may use 2GiB", "give it 8GiB")
	testutil.Equal(t, "b's warnings", len(NodeWarnings(m.View(), "b", memory)), 0)
	memory = 8 << 30
	testutil.Equal(t, "a's warnings with enough memory", len(NodeWarnings(m.View(), "a", memory)), 0)
}

func TestASplitAdvisesNoSettingThatTheNodesCannotAfford(t *testing.T) {
	r := room{bytes: 100 * mib, memory: 16 * mib, memoryFill: 2}
	advice := func(affordable api.Bytes) string { return r.memoryWarning(&fsm.Footprint{}, 1<<30, affordable).Advice }
	testutil.Contains(t, "on large nodes", advice(64<<30), "such as to 32001MiB")
	testutil.Equal(t, "with 24 GiB", advice(6<<30),
		"first give each node 128004MiB of memory to support a bucket-memory of 32001MiB, or split less")
}
