package catalogfsm

import (
	"bytes"
	"strings"
	"testing"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

// place returns a placement. Each letter is a node, and each word a shard.
func place(shards string, leaving ...string) *SetPlacement {
	p := Placement{AssignedNodes: [][]string{{"a"}}, Leaving: leaving}
	for _, nodes := range strings.Fields(shards) {
		p.AssignedNodes = append(p.AssignedNodes, strings.Split(nodes, ""))
	}
	return &SetPlacement{p}
}

func TestOnlyAnOperatorLowersTheRoomForKeys(t *testing.T) {
	upgrade := &SetFormat{Format: 5, Secret: make([]byte, 16)}
	even, repair := place("ab cd"), place("ab ad")
	isolate, commit := &BeginSplit{Slot: new(uint16(7))}, &CommitSplit{Split{Parent: 1, Child: 3, From: 7, To: 7}}
	for name, tt := range map[string]struct {
		commands []command
		want     [2]int64 // in MiB: the share of shard 2, and what node a may hold
	}{
		"a repair":             {[]command{upgrade, even, repair}, [2]int64{1024, 2048}},
		"a second one":         {[]command{upgrade, even, repair, place("ab ab")}, [2]int64{1024, 2048}},
		"its end":              {[]command{upgrade, even, repair, even}, [2]int64{1024, 1024}},
		"a repair in format 4": {[]command{even, repair}, [2]int64{512, 1024}},
		"more nodes":           {[]command{upgrade, repair, even}, [2]int64{1024, 1024}},
		"a removal":            {[]command{upgrade, even, place("ab ad", "c")}, [2]int64{512, 1024}},
		"a higher factor":      {[]command{upgrade, even, repair, place("abc acd")}, [2]int64{512, 1024}},
		"the factor all":       {[]command{upgrade, even, repair, &SetPlacement{}}, [2]int64{512, 1024}},
		"a split after a repair": {
			[]command{upgrade, even, repair, &BeginSplit{To: 3}, &FinishSplit{Child: 3}}, [2]int64{1024, 2048}},
		"a waiting split":     {[]command{upgrade, even, isolate}, [2]int64{1024, 1024}},
		"a committed split":   {[]command{upgrade, even, isolate, commit}, [2]int64{819, 1024}},
		"a split in format 4": {[]command{even, isolate}, [2]int64{819, 1024}},
	} {
		v := splitView(t, BeginSplit{To: 2})
		for _, cmd := range tt.commands {
			if p, ok := cmd.(*SetPlacement); ok {
				p.Version = v.Placement.Version
			}
			if res := cmd.apply(v, 0); res.Err != nil {
				t.Fatal(name, res.Err)
			}
			var snapshot bytes.Buffer // a restart changes nothing
			_, err := (&Capture{view: v}).WriteTo(&snapshot)
			testutil.Must(t, err)
			_, v, err = readSnapshot(&snapshot)
			testutil.Must(t, err)
		}
		share := v.MemoryLimit(2) * int64(v.SlotCounts()[2]) / api.Slots
		testutil.Equal(t, name, [2]int64{share >> 20, int64(v.BucketMemoryOf("a")) >> 20}, tt.want)
	}
}

func TestARemovalCannotOvertakeItsCancel(t *testing.T) {
	m := New()
	applyNext(t, m, 1, Command{Init: &Init{ClusterID: "c", SlotMap: api.EvenSlotMap(1), Format: 5, Secret: make([]byte, 16)}})
	applyNext(t, m, 1, Command{Vacate: &Vacate{ID: "leaving"}})
	for id, want := range map[string]bool{"leaving": true, "kept": false} {
		applyNext(t, m, 1, Command{RemoveMember: &RemoveMember{ID: id, IfLeaving: true}})
		testutil.Equal(t, "whether "+id+" is removed", m.View().IsRemoved(id), want)
	}
}
