package dashboard

import (
	"testing"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

func TestADebtFromAnEarlierWindowIsExplained(t *testing.T) {
	month := api.Limit{Name: "month", Algorithm: api.AlgorithmFixedWindow, Rate: 5000, Keep: 1}
	b := newBucket(&api.Policy{Limits: []api.Limit{month}}, false)
	remark := func(used, remaining int64) string {
		b.Limits = []api.LimitState{{Name: "month", Limit: 5000, Remaining: remaining, Used: &used}}
		return b.Levels()[0].Remark()
	}
	testutil.Equal(t, "the remark without a debt", remark(100, 4900), "")
	testutil.Contains(t, "the remark", remark(100, 3400), "Another 1,500", "debt", "an earlier window")
	b.policy.Mode = api.ModeLeased
	testutil.Contains(t, "the remark for a leased key", remark(100, 3400), "Another 1,500", "They are leased")
}
