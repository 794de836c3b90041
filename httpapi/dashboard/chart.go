package dashboard

import (
	"math"
	"slices"
	"strconv"
	"strings"
	"time"
)

// bar is a window in a chart. Positions and sizes are percentages of the chart.
type bar struct {
	usageRow
	X, Width          float64
	UsedTop, LimitTop float64 // from the top
	Label             string  // "" if there is no room for it
}

// Center returns the middle of the bar.
func (b bar) Center() float64 { return b.X + b.Width/2 }

// layOut places windows on a time axis that reaches now, so that those without usage show as gaps.
func layOut(rows []usageRow, now time.Time) (bars []bar) {
	const minWindows, labelWidth = 6, 22 // a few windows don't get huge bars; a label's share of the width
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

// tick is a mark on a chart's vertical axis.
type tick struct {
	Y     float64 // a percentage of the chart, from the top
	Label string
}

// Ticks returns up to six marks at round numbers, starting with 0.
func (h history) Ticks() (ticks []tick) {
	var highest int64 = 1
	for _, b := range h.Bars {
		highest = max(highest, b.Used, b.Limit)
	}
	step := roundStep(highest)
	for i := range highest/step + 1 {
		n := float64(i * step)
		y := 100 - 100*n/float64(highest)
		if strings.HasPrefix(h.Bars[0].Unit, "micro") {
			n /= 1e6
		}
		ticks = append(ticks, tick{y, abbreviate(n)})
	}
	return ticks
}

// Unit returns the unit of the labels of [history.Ticks], or "".
func (h history) Unit() string { return strings.TrimPrefix(h.Bars[0].Unit, "micro") }

// AxisWidth returns how many pixels the labels of [history.Ticks] need.
func (h history) AxisWidth() (width int) {
	for _, t := range h.Ticks() {
		width = max(width, 8*len(t.Label)+8)
	}
	return width
}

// roundStep returns the smallest of 1, 2, 5, 10, 20 and so on that fits at most five times into n.
func roundStep(n int64) int64 {
	for power := int64(1); ; power *= 10 {
		for _, step := range []int64{power, 2 * power, 5 * power} {
			if n/step <= 5 {
				return step
			}
		}
	}
}

// abbreviate formats a round number, such as 2.5M.
func abbreviate(n float64) string {
	suffixes := []string{"", "k", "M", "B", "T"}
	for n >= 1000 && len(suffixes) > 1 {
		n, suffixes = n/1000, suffixes[1:]
	}
	return strconv.FormatFloat(n, 'f', -1, 32) + suffixes[0]
}
