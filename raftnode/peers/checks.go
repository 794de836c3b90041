package peers

import (
	"context"
	"maps"
	"slices"

	"github.com/rlstore/rlstore/raftnode/member"
	"github.com/rlstore/rlstore/raftnode/mesh"
)

// Pings are small, and their connection stays open. So they pass a firewall that only stops new connections, and a
// network that drops large packets, while forwarded takes don't. [mesh.Port.Check] finds both faults. Batches are no
// evidence, because they also fail in an overload.
//
// A failed check counts as a broken link when nodes are ranked. It bars no node from leading.

// These are numbers of ticks.
const (
	checkTicks = 20 // from a good check to the next; a failed one is repeated at once
	// failedTicks is so much more that when one link of a node has failed, its others are suspect if they have the
	// same fault. It also outlasts a dial that began while the peer was down.
	failedTicks = 27
)

// check is the state of the checks of one link.
type check struct {
	Overdue int    `json:"overdue"`         // ticks since a good check was due; negative before that
	Cause   string `json:"cause,omitempty"` // why the last one failed
}

func (c check) isSuspect() bool { return c.Overdue > freshTicks }
func (c check) hasFailed() bool { return c.Overdue >= failedTicks && c.Cause != "" }

// beginCheck reports whether the caller must check the link to a member now.
func (ls *links) beginCheck(id member.ID) (isDue bool) {
	ls.with(id, func(l *link) {
		isDue = !l.isChecking && l.check.Overdue >= 0 && l.unanswered < brokenTicks
		l.isChecking = l.isChecking || isDue
	})
	return isDue
}

func (t *Tracker) checkLink(ctx context.Context, m member.Member) {
	err := t.cfg.Port.Check(ctx, mesh.AddrOf(string(m.ID), m.Raft))
	t.links.with(m.ID, func(l *link) {
		l.isChecking = false
		if err == nil {
			l.check = check{Overdue: -checkTicks}
		} else {
			l.check.Cause = err.Error()
		}
	})
}

// logCheck logs one line when the check of a link has failed, and one when it is good again.
func (t *Tracker) logCheck(m member.Member) {
	var c check
	var wasWarned bool
	t.links.with(m.ID, func(l *link) {
		c, wasWarned = l.check, l.isWarned
		l.isWarned = c.hasFailed() || wasWarned && c.Overdue >= 0
	})
	if c.hasFailed() && !wasWarned {
		t.cfg.Logger.Warn("cannot forward takes to a node that answers pings; check the firewall and the MTU",
			"peer", m.ID, "raft", m.Raft, "cause", c.Cause)
	} else if wasWarned && c.Overdue < 0 {
		t.cfg.Logger.Info("can forward takes to a node again", "peer", m.ID)
	}
}

// FailedChecks names the nodes that answer a member's pings, but that it can't forward takes to. Each has its cause.
func (t *Tracker) FailedChecks(from member.ID) (list []string) {
	checks := t.links.reportOf(from).Checks
	for _, to := range slices.Sorted(maps.Keys(checks)) {
		if c := checks[to]; c.hasFailed() {
			list = append(list, to.NodeID()+" ("+c.Cause+")")
		}
	}
	return list
}

// HasFailedCheck reports whether this node can't forward takes to a member that answers its pings.
func (t *Tracker) HasFailedCheck(to member.ID) bool {
	return t.links.reportOf(t.cfg.Self.ID).Checks[to].hasFailed()
}
