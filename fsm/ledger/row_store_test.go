package ledger

import (
	"testing"

	"github.com/rlstore/rlstore/fsm/internal/table"
	"github.com/rlstore/rlstore/fsm/meter"
)

func TestThePartsOfAnOverflowRowAddUpInAnyOrder(t *testing.T) {
	used, origins := []int64{2, -5, 10}, []Origin{8, 16 | offsets, 24}
	for _, order := range [][]int{{0, 1, 2}, {0, 2, 1}, {1, 0, 2}, {1, 2, 0}, {2, 0, 1}, {2, 1, 0}} {
		l, sum := new(Ledger), int64(0)
		for _, i := range order {
			l.AddRow(Row{Account: Account{Policy: "p"}, Window: meter.Window{End: 50, NextEnd: 100, Until: 100}, Used: used[i], Origin: origins[i]})
		}
		for stripe := range table.Stripes {
			isOfP := func(policy, _ string) bool { return policy == "p" }
			l.Rows(table.Selection{Stripe: stripe}, 0, isOfP, func(r *Row) { sum += r.Used })
		}
		if sum != 7 {
			t.Errorf("in the order %v, the sum is %d, want 7", order, sum)
		}
	}
}
