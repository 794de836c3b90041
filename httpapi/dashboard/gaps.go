package dashboard

import (
	"slices"
	"time"

	"github.com/rlstore/rlstore/api"
)

// traffic is a response to GET /v1/traffic?gaps=true. Its methods say which figures are incomplete.
type traffic struct{ api.Traffic }

// nodeStart is the time before which a node has no counts.
type nodeStart struct {
	Node string
	At   time.Time
}

// LastStart returns the most recent start that may have lost counts, or the zero value.
func (t traffic) LastStart() (last nodeStart) {
	for node, at := range t.Gaps.Started {
		if at.After(last.At) || at.Equal(last.At) && node < last.Node {
			last = nodeStart{node, at}
		}
	}
	return last
}

// IncompleteUntil returns the end of the last point that is known to lack a node's counts.
func (t traffic) IncompleteUntil() time.Time {
	if len(t.Missing) > 0 {
		return t.End
	}
	return t.LastStart().At.Truncate(api.TrafficStep).Add(api.TrafficStep)
}

// LacksLastMinute reports whether the figures of the last minute lack a node's counts.
func (t traffic) LacksLastMinute() bool { return t.IncompleteUntil().After(t.End.Add(-time.Minute)) }

// LacksHourAgo is like LacksLastMinute for [api.PolicyTraffic.HourAgo].
func (t traffic) LacksHourAgo() bool {
	return t.IncompleteUntil().After(t.End.Add(-time.Hour - time.Minute))
}

// WasLeaderlessLastMinute reports whether clients may have failed takes without sending them.
func (t traffic) WasLeaderlessLastMinute() bool { return t.wasLeaderlessAfter(t.End.Add(-time.Minute)) }

func (t traffic) wasLeaderlessAfter(at time.Time) bool {
	return slices.ContainsFunc(t.Gaps.Leaderless, func(p api.TimeSpan) bool { return p.End.After(at) })
}
