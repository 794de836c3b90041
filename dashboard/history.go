package dashboard

import (
	"fmt"
	"maps"
	"math"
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

// bar is a window in a chart. Positions and sizes are percentages of the chart.
type bar struct {
	usageRow
	X, Width          float64
	UsedTop, LimitTop float64 // from the top
	Label             string  // "" if there is no room for it
}

// Center returns the middle of the bar.
func (b bar) Center() float64 { return b.X + b.Width/2 }

// loadHistory reads the key's past windows, if any of its limits keeps them.
func (b *bucket) loadHistory(req *pageRequest, key string) {
	limits := slices.Concat(b.OwnLimits, b.policyLimits) // an override inherits keep
	var kept int64
	for _, l := range limits {
		kept += l.Keep
	}
	if b.Problem != nil || kept == 0 {
		return
	}
	// Each window can have the key's row and an overflow row. Don't ask for more, because the API reserves memory.
	rows := max(api.DefaultUsageRows, 2*(kept+int64(len(limits))))
	query := url.Values{"policy": {b.fullName()}, "key": {key}, "window": {api.WindowAll}, "limit": {fmt.Sprint(rows)}}
	var list api.UsageList
	if err := req.get("/v1/usage?"+query.Encode(), &list); err != nil {
		b.HistoryProblem = api.AsProblem(err)
		return
	}
	b.HistoryGaps = list.Incomplete
	byLimit := map[string][]usageRow{}
	for _, u := range newUsageRows(list.Usage, b.policy, limits) {
		keeps := func(l api.Limit) bool { return l.Name == u.LimitName && l.Keep > 0 }
		switch {
		case u.Overflow:
			b.HasOverflow = true
		case u.WindowStart != nil && slices.ContainsFunc(limits, keeps):
			byLimit[u.LimitName] = append(byLimit[u.LimitName], u)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(byLimit)) {
		b.Histories = append(b.Histories, history{LimitName: name, Bars: layOut(byLimit[name], time.Now())})
	}
}

// layOut places windows on a time axis that reaches now, so that those without usage show as gaps.
func layOut(rows []usageRow, now time.Time) (bars []bar) {
	const minWindows, labelWidth = 6, 14 // a few windows don't get huge bars; a label's share of the width
	slices.SortFunc(rows, func(a, b usageRow) int { return b.WindowStart.Compare(*a.WindowStart) })
	newest, start := rows[0], *rows[len(rows)-1].WindowStart
	length := newest.WindowEnd.Sub(*newest.WindowStart).Seconds()
	span := max(newest.WindowEnd.Sub(start).Seconds(), now.Sub(start).Seconds(), minWindows*length)
	highest := int64(1)
	for _, u := range rows {
		highest = max(highest, u.Used, u.Limit)
	}
	top := func(n int64) float64 { return min(99, 100-100*float64(n)/float64(highest)) } // even 1 token is visible
	labeled := math.Inf(1)
	for _, u := range rows {
		slot := 100 * u.WindowEnd.Sub(*u.WindowStart).Seconds() / span
		b := bar{
			usageRow: u, X: 100*u.WindowStart.Sub(start).Seconds()/span + slot*.15, Width: slot * .7,
			UsedTop: top(u.Used), LimitTop: top(u.Limit),
		}
		if labeled-b.Center() >= labelWidth {
			labeled, b.Label = b.Center(), u.WindowStart.In(u.zone).Format(labelLayout(u))
		}
		bars = append(bars, b)
	}
	return bars
}

// labelLayout returns the shortest time layout that tells a window from its neighbors.
func labelLayout(u usageRow) string {
	switch length := u.WindowEnd.Sub(*u.WindowStart); {
	case length < time.Minute:
		return time.TimeOnly
	case length < 23*time.Hour: // the length of a day on which clocks go forward
		return "15:04"
	}
	return "Jan 2"
}
