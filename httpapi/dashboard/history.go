package dashboard

import (
	"fmt"
	"maps"
	"net/url"
	"slices"
	"time"

	"github.com/rlstore/rlstore/api"
)

// history is a key's usage of one limit, in the current window and those that are kept.
type history struct {
	LimitName string
	Bars      []bar // newest first; a window in which the key used nothing has none
}

// current returns the bar of the current window. It needn't be the newest, because a take can wait for a later one.
func (h history) current() (_ bar, ok bool) {
	now := time.Now()
	for _, b := range h.Bars {
		if !b.WindowStart.After(now) && b.WindowEnd.After(now) {
			return b, true
		}
	}
	return bar{}, false
}

// loadHistory reads the key's past windows, if any of its limits keeps them.
func (b *bucket) loadHistory(req *pageRequest, key string) {
	limits := slices.Concat(b.OwnLimits, b.part.Limits) // an override inherits keep
	var kept int64
	for _, l := range limits {
		kept += l.Keep
	}
	if b.Problem != nil || kept == 0 {
		return
	}
	// Each window can have the key's row and an overflow row. Don't ask for more, because the API reserves memory.
	rows := max(api.DefaultUsageRows, 2*(kept+int64(len(limits))))
	query := url.Values{"policy": {b.part.Name}, "key": {key}, "window": {api.WindowAll}, "limit": {fmt.Sprint(rows)}}
	var list api.UsageList
	if err := req.get("/v1/usage?"+query.Encode(), &list); err != nil {
		b.HistoryProblem = api.AsProblem(err)
		return
	}
	b.HistoryGaps = list.Incomplete
	byLimit := map[string][]usageRow{}
	for _, u := range newUsageRows(list.Usage, b.policy, limits) {
		keeps := func(l api.Limit) bool { return l.Name == u.LimitName && l.Keep > 0 }
		if u.WindowStart != nil && slices.ContainsFunc(limits, keeps) {
			byLimit[u.LimitName] = append(byLimit[u.LimitName], u)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(byLimit)) {
		b.Histories = append(b.Histories, history{LimitName: name, Bars: layOut(byLimit[name], time.Now())})
	}
}
