package fsm

import (
	"reflect"
	"slices"
	"testing"

	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/internal/wire"
)

// Two machines get the same operations, but the policies of one have an additional shadow limit.
func TestAShadowLimitChangesNoDecisionAndNoOtherLimit(t *testing.T) {
	seed := testutil.Seed(t)
	shadowed := 0
	for round := range testutil.SoakRounds(12, 36) {
		log := newLogMaker(seed+round, 3)
		log.large = round%4 == 3
		numbers := log.limit()
		trial := wire.Limit{
			Name: "trial", Algorithm: wire.Algorithm(round % 3), Shadow: true,
			Rate: numbers[0], PerNS: numbers[1], Burst: numbers[0],
		}
		var plain, tried []*policy.Set
		for range 8 {
			log.editPolicy()
		}
		for _, s := range log.sets {
			info := s.Clone()
			info.MaxKeys = 0 // a bucket is swept only when all its limits are full
			plain = append(plain, policy.NewSet(*info))
			info = info.Clone()
			info.Limits = slices.Insert(info.Limits, 0, trial)
			tried = append(tried, policy.NewSet(*info))
		}
		without, with := newRig(t), newRig(t)
		for range 200 {
			log.now += log.Uint64N(second / 5)
			b, _ := log.batch()
			want, _ := without.applyBatch(log.now, b, plain...)
			got, _ := with.applyBatch(log.now, b, tried...)
			for i, res := range got {
				if res.Shadowed && !want[i].Shadowed {
					shadowed++
				}
				if len(res.Limits) > 0 {
					res.Limits, res.BindingIndex = res.Limits[1:], res.BindingIndex-1
				}
				res.Shadowed, res.Detail = res.Shadowed && want[i].Shadowed, want[i].Detail
				res.Receipt = want[i].Receipt // it also says what the shadow limit has paid
				if !reflect.DeepEqual(res, want[i]) {
					t.Fatalf("round %d, entry %d, operation %d:\n got %+v %+v\nwant %+v %+v",
						round, with.index, i, res, res.Hold, want[i], want[i].Hold)
				}
			}
		}
	}
	if shadowed < 100 {
		t.Errorf("the shadow limit would have denied %d operations, want at least 100", shadowed)
	}
}
