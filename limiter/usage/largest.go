package usage

import (
	"cmp"
	"context"
	"math/bits"
	"slices"
	"strings"

	"github.com/rlstore/rlstore/api"
)

const (
	rowBytes   = 200 // an estimate for one row in memory
	rowsAtOnce = 1000
)

// Largest returns the q.Limit rows with the largest share of their limit. Overflow comes first, so it is never cut off.
//
// It calls reserve before it holds more rows, and stops if that fails. Most lists are far shorter than their limit.
func (r *Reporter) Largest(ctx context.Context, q api.UsageQuery,
	reserve func(bytes int) error) (api.UsageList, error) {
	n := cmp.Or(q.Limit, api.DefaultUsageRows)
	// A finished window is read for bills, so only an explicit limit may cut it short.
	mayBeFinished := cmp.Or(q.Window, api.WindowCurrent) != api.WindowCurrent
	needsAll := isExport(&q) || mayBeFinished && q.Limit == 0
	if needsAll {
		n = cmp.Or(q.Limit, api.MaxUsageRows)
	}
	list := api.UsageList{Usage: []api.Usage{}}
	reservedRows := 0
	trimmed := false // if so, list.Usage[n-1] is the last of n rows
	trim := func() {
		slices.SortFunc(list.Usage, func(a, b api.Usage) int { return compare(&a, &b) })
		list.Usage = list.Usage[:min(n, len(list.Usage))]
	}
	err := r.Each(ctx, q, func(head api.UsageList) { list = head }, func(u *api.Usage) error {
		list.Total++
		if trimmed && compare(u, &list.Usage[n-1]) >= 0 {
			return nil
		}
		if len(list.Usage) == reservedRows {
			if err := reserve(rowsAtOnce * rowBytes); err != nil {
				return err
			}
			reservedRows += rowsAtOnce
		}
		row := *u
		row.Key = strings.Clone(u.Key) // or it would keep a page of buckets in memory
		if u.WindowStart != nil {
			row.WindowStart, row.WindowEnd = new(*u.WindowStart), new(*u.WindowEnd)
		}
		if list.Usage = append(list.Usage, row); len(list.Usage) == 2*n {
			trim()
			trimmed = true
		}
		return nil
	})
	if err == nil && needsAll && list.Total > n { // its caller would go on after the rows that it hasn't seen
		err = api.NewProblem(api.Conflict,
			"the export has %d rows, but its limit is %d; ask for CSV without a limit to get all of them", list.Total, n)
	}
	trim()
	return list, err
}

// compare orders rows by falling share. An overflow row has a limit of 0, and so the largest share.
func compare(a, b *api.Usage) int {
	if order := cmp.Or(compareProducts(b.Used, a.Limit, a.Used, b.Limit), cmp.Compare(b.Used, a.Used)); order != 0 {
		return order
	}
	order := cmp.Or(strings.Compare(a.Key, b.Key), strings.Compare(a.LimitName, b.LimitName))
	if order == 0 && a.WindowStart != nil && b.WindowStart != nil {
		return a.WindowStart.Compare(*b.WindowStart)
	}
	return order
}

// compareProducts compares a×b with c×d, none of which is negative.
func compareProducts(a, b, c, d int64) int {
	high1, low1 := bits.Mul64(uint64(a), uint64(b))
	high2, low2 := bits.Mul64(uint64(c), uint64(d))
	return cmp.Or(cmp.Compare(high1, high2), cmp.Compare(low1, low2))
}
