package catalogfsm

import (
	"fmt"
	"testing"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

// splitView returns a catalog with one shard and 1 GiB, after some splits.
func splitView(t *testing.T, splits ...BeginSplit) *View {
	v := emptyView()
	(&Init{ClusterID: "c", SlotMap: api.EvenSlotMap(1), BucketMemory: 1 << 30, Format: 4}).apply(v, 0)
	for _, cmd := range splits {
		if res := cmd.apply(v, 0); res.Err != nil || !cmd.apply(v, 0).Unchanged {
			t.Fatalf("%+v fails, or can't be repeated: %v", cmd, res.Err)
		}
	}
	for len(v.Splits) > 0 {
		v.finishSplit()
	}
	return v
}

func TestSplitsHalveTheLargestShardsAndLeaveAHotSlotAlone(t *testing.T) {
	v := splitView(t, BeginSplit{Slot: new(uint16(3000))}, BeginSplit{To: 4})
	testutil.Equal(t, "slots", fmt.Sprint(v.SlotCounts()), "[0 2047 1 1024 1024]")
	testutil.Equal(t, "the hot slot's shard", v.Route(3000), 2)
	if (&BeginSplit{To: 3}).apply(v, 0).Err == nil {
		t.Error("shards merge")
	}
	if (&BeginSplit{Slot: new(uint16(0))}).apply(splitView(t, BeginSplit{To: 64}), 0).Err == nil {
		t.Error("there are 65 shards")
	}
}

func TestASplitAndARestoreNeverOverlap(t *testing.T) {
	for _, order := range [][2]command{{&BeginSplit{To: 2}, &BeginRestore{}}, {&BeginRestore{}, &BeginSplit{To: 2}}} {
		if v := splitView(t).cloneForEntry(1); order[0].apply(v, 0).Err != nil || order[1].apply(v, 0).Err == nil {
			t.Errorf("%T doesn't keep out %T", order[0], order[1])
		}
	}
}

func TestBucketMemoryIsALimitPerNode(t *testing.T) {
	wantMiB := func(v *View, want ...int64) {
		t.Helper()
		for i, slots := range v.SlotCounts()[1:] {
			testutil.Equal(t, fmt.Sprint("shard ", i+1), v.MemoryLimit(uint32(i+1))*int64(slots)/api.Slots>>20, want[i])
		}
	}
	wantMiB(splitView(t, BeginSplit{Slot: new(uint16(7))}), 910, 113)
	pool := testPolicy(t, "p", 1)
	pool.Pool = pool.Limits
	v := splitView(t, BeginSplit{Slot: new(api.Slot("p"))})
	v.storePolicy(pool, noExceptions, history{})
	wantMiB(v, 511, 511)
	v = splitView(t, BeginSplit{To: 3})
	wantMiB(v, 256, 512, 256)
	v.Placement.AssignedNodes = [][]string{{"a"}, {"a"}, {"b"}, {"a"}}
	wantMiB(v, 512, 1024, 512)
}
