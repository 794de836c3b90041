package main

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/rlstore/rlstore/raftnode"
)

// report says what was exported, and what was not.
func (e *export) report() string {
	var b strings.Builder
	line := func(n int, what string) { fmt.Fprintf(&b, "%9d  %s\n", n, what) }
	policies := e.catalog.View().Policies
	var overrides, counts, revisions int
	for name, p := range policies {
		_, n := p.Overrides("", 0, 0)
		overrides += n
		counts += e.usage[name].rows
		revisions += len(p.Revisions())
	}
	var last time.Time
	for _, g := range e.found.Groups {
		if g.Time.After(last) {
			last = g.Time
		}
	}

	fmt.Fprintf(&b, "Exported from node %s of cluster %s:\n", e.found.NodeID, e.found.ClusterID)
	line(len(policies), "policies")
	line(overrides, "overrides")
	line(counts, "counts")
	b.WriteString("Left out:\n")
	line(e.left.Ended, "counts of windows that have ended")
	line(e.left.Refilled, "counts of token buckets that have refilled")
	line(e.left.LimitGone, "counts of limits that the key no longer has")
	line(e.left.PolicyGone, "buckets of deleted policies")
	line(e.left.Inline, "buckets of inline limits")
	line(e.left.Damaged, "damaged buckets")
	line(e.expired, "overrides that have expired")
	line(e.left.Reservations, "open reservations; their tokens stay charged")
	line(e.left.Leases, "leases; their tokens stay charged")
	line(e.left.Permits, "permits; their slots are free")
	line(e.left.RequestIDs, "request IDs; a retry is charged again")
	line(e.left.Sessions, "client sessions")
	line(revisions, "entries in the history of the policies")

	slices.Sort(e.changes)
	warnings := slices.Compact(e.changes)
	for _, file := range e.found.Damaged {
		warnings = append(warnings, "damaged: "+file)
	}
	for _, g := range e.found.Groups {
		warnings = append(warnings, losses(g)...)
	}
	if nodes := len(e.found.Members); nodes > 1 && !last.IsZero() {
		warnings = append(warnings, fmt.Sprintf("the cluster had %d nodes, and the last log entry here is from %s. "+
			"If other nodes ran after that, add their directories", nodes, last.Format(time.RFC3339)))
	}
	for _, w := range warnings {
		fmt.Fprintf(&b, "warning: %s\n", w)
	}
	return b.String()
}

// losses describes what damaged files have cost a group.
func losses(g raftnode.RecoveredGroup) (sentences []string) {
	name := fmt.Sprint("shard ", g.Shard)
	if g.Shard == 0 {
		name = "the catalog of policies"
	}
	add := func(format string, args ...any) { sentences = append(sentences, name+fmt.Sprintf(format, args...)) }
	switch {
	case g.Lost:
		add(" is unreadable, so all its counts are left out")
	case g.Beyond != 0:
		add(" is only readable up to entry %d, so %d log entries are left out", g.Index, g.Beyond-g.Index)
	}
	switch l := g.Losses; {
	case !l.Any():
	case g.Shard == 0:
		add(" has a damaged snapshot, so at least %d policies and %d overrides or edits are left out",
			l.Policies, l.Parts)
	case l.Uncounted:
		add(" has a damaged snapshot, so an unknown number of buckets is left out")
	default:
		add(" has a damaged snapshot, so %d buckets are left out", l.Buckets)
	}
	return sentences
}
