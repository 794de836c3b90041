package describe

import (
	"slices"

	"github.com/rlstore/rlstore/api"
)

// A BillChange is a billed row whose usage differs between two listings.
type BillChange struct {
	Limit, Unit string
	From, To    int64
}

// RefundQuery selects the rows that a refund can lower. It covers all windows, since one may end between listings.
func RefundQuery(policy, key string, anonymous bool) api.UsageQuery {
	if anonymous {
		policy = api.Anonymous(policy)
	}
	return api.UsageQuery{Policy: policy, Key: key, Window: api.WindowAll}
}

// BillChanges compares a key's usage before and after a refund, whose response covers only the tightest limit and never
// the bill. The changes include concurrent takes. A listing that has failed is nil, and then known is false.
func BillChanges(before, after *api.UsageList) (changes []BillChange, known bool) {
	isWhole := func(l *api.UsageList) bool { return l != nil && l.Incomplete == nil && l.Total == len(l.Usage) }
	if !isWhole(before) || !isWhole(after) {
		return nil, false
	}
	for _, old := range before.Usage {
		if old.WindowStart == nil || !old.HasParts() { // it isn't billed
			continue
		}
		isSameRow := func(u api.Usage) bool {
			return u.LimitName == old.LimitName && u.WindowStart != nil && u.WindowStart.Equal(*old.WindowStart)
		}
		change := BillChange{Limit: old.LimitName, From: old.Used}
		if i := slices.IndexFunc(after.Usage, isSameRow); i >= 0 { // listings omit empty rows
			change.To = after.Usage[i].Used
		}
		if change.To != change.From {
			changes = append(changes, change)
		}
	}
	return changes, true
}
