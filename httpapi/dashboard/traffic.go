package dashboard

import (
	"fmt"
	"net/http"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/observe/events"
)

const pointsPerMinute = int(time.Minute / api.TrafficStep)

// trafficCharts is the traffic in the period that the visitor has chosen.
type trafficCharts struct {
	traffic
	IsShort bool    // the period is five minutes instead of an hour
	Leaders []int64 // when a shard has got a new leader or lost one, in Unix seconds
}

// load gets the traffic. query restricts it to a policy, or asks for the latency.
func (c *trafficCharts) load(req *pageRequest, query string) error {
	if err := req.get("/v1/traffic?gaps=true&"+query, &c.Traffic); err != nil {
		return err
	}
	c.IsShort = req.FormValue("period") == "5m"
	if c.IsShort {
		const n = 5 * pointsPerMinute
		c.Points = last(n, c.Points)
		c.Latency = last(n, c.Latency)
		c.Failed = last(n, c.Failed)
	}
	stream, err := req.send(http.MethodGet, "/v1/events?follow=false", nil)
	for _, e := range latestEvents(stream, events.FeedSize) {
		at := parseTime(e.At)
		if e.Type == api.EventLeader && *e.Shard != 0 && at.After(c.start()) { // takes don't wait for the catalog
			c.Leaders = append(c.Leaders, at.Unix())
		}
	}
	return err
}

// start returns the time of the first point.
func (c trafficCharts) start() time.Time {
	return c.End.Add(-time.Duration(len(c.Points)-1) * api.TrafficStep)
}

// ShowsLeaderless reports whether a shard had no leader during the charted period.
func (c trafficCharts) ShowsLeaderless() bool { return c.wasLeaderlessAfter(c.start()) }

// ShowsIncomplete reports whether part of the charted period lacks a node's counts.
func (c trafficCharts) ShowsIncomplete() bool { return c.IncompleteUntil().After(c.start()) }

func last[T any](n int, list []T) []T { return list[max(0, len(list)-n):] }

// HasLatency reports whether the figures are those of the whole cluster, which alone has latency and failures.
func (c trafficCharts) HasLatency() bool { return c.Latency != nil }

// FailedLastMinute returns the number of failed attempts.
func (c trafficCharts) FailedLastMinute() (sum uint64) {
	for _, n := range last(pointsPerMinute, c.Failed) {
		sum += n
	}
	return sum
}

// formatLatency formats microseconds with two digits, because a histogram has no more.
func formatLatency(us int64) string {
	ms := float64(us) / 1000
	if ms < 9.95 {
		return fmt.Sprintf("%.2g ms", ms)
	}
	return groupDigits(fmt.Sprintf("%.0f ms", ms))
}
