package activity

import (
	"context"
	"sync"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/util/poll"
)

// leaderState is what a node observed during one second. The highest observation wins, so an isolated node doesn't
// count as an outage. Nodes exchange these values, so they never change.
type leaderState uint8

const (
	unobserved leaderState = iota
	leaderless             // at least one shard
	allLed
)

const (
	leaderSeconds = int64((time.Hour + api.TrafficStep) / time.Second) // the oldest point is up to this old
	leaderPoll    = 250 * time.Millisecond
	// leaderDiscovery is how long a starting node may need to find the leaders of a healthy cluster.
	leaderDiscovery = 10 * time.Second
)

// leaderLog holds a node's observations of the last hour. The zero value is ready for concurrent use.
type leaderLog struct {
	mu      sync.Mutex
	seconds [leaderSeconds + 1]struct { // Unix second n is at n%len(seconds)
		second uint32
		state  leaderState
	}
}

// WatchLeaders records when a shard has no leader, until ctx ends. hasLeaders reports whether every shard has one.
func (r *Recorder) WatchLeaders(ctx context.Context, hasJoined, hasLeaders func() bool) {
	if poll.Until(ctx, leaderPoll, hasJoined) != nil { // waiting for a cluster to form is not an outage
		return
	}
	began := time.Now()
	hasFoundThem := false
	poll.Every(ctx, leaderPoll, func(context.Context) {
		if hasLeaders() {
			hasFoundThem = true
			r.leaders.add(time.Now(), allLed)
		} else if hasFoundThem || time.Since(began) >= leaderDiscovery {
			r.leaders.add(time.Now(), leaderless)
		}
	})
}

func (l *leaderLog) add(now time.Time, state leaderState) {
	l.mu.Lock()
	defer l.mu.Unlock()
	second := uint32(now.Unix())
	p := &l.seconds[second%uint32(len(l.seconds))]
	if p.second != second { // left over from an earlier lap
		p.second = second
		p.state = unobserved
	}
	p.state = max(p.state, state)
}

// read returns the finished seconds, oldest first.
func (l *leaderLog) read(now time.Time) []leaderState {
	states := make([]leaderState, leaderSeconds)
	first := now.Unix() - leaderSeconds
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, p := range l.seconds[:] {
		if i := int64(p.second) - first; 0 <= i && i < leaderSeconds {
			states[i] = p.state
		}
	}
	return states
}

// hasAllCounts reports whether this node has neither restarted nor possibly replaced another node.
func (c *Cluster) hasAllCounts() bool {
	mayBeReplacement := c.RemovedMembers != nil && len(c.RemovedMembers()) > 0
	return c.Recorder.isNewNode && !mayBeReplacement
}

// mergeGaps combines the answers of all nodes, by node id. They are relative to now, so wrong clocks don't shift them.
func mergeGaps(now time.Time, parts map[string]trafficPart) api.TrafficGaps {
	gaps := api.TrafficGaps{Started: map[string]time.Time{}, Unreported: []string{}}
	merged := make([]leaderState, leaderSeconds)
	for node, part := range parts {
		if !part.IsComplete {
			gaps.Started[node] = now.Add(-part.Uptime).UTC().Truncate(time.Second)
		}
		for i, state := range part.Leaders {
			merged[i] = max(merged[i], state)
		}
	}
	gaps.Leaderless = leaderlessPeriods(now.Unix()-leaderSeconds, merged)
	return gaps
}

// leaderlessPeriods joins the seconds from first onward. A period lasts until a node observes leaders again.
func leaderlessPeriods(first int64, states []leaderState) []api.TimeSpan {
	periods := []api.TimeSpan{}
	isOpen := false
	for i, state := range states {
		at := time.Unix(first+int64(i), 0).UTC()
		if state == leaderless && !isOpen {
			periods = append(periods, api.TimeSpan{Start: at})
		}
		if state != unobserved {
			isOpen = state == leaderless
		}
		if isOpen {
			periods[len(periods)-1].End = at.Add(time.Second)
		}
	}
	return periods
}
