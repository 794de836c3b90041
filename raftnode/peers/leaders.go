package peers

import (
	"context"
	"time"

	"github.com/rlstore/rlstore/raftnode/member"
)

// claim is a node's word that it serves a group.
type claim struct {
	leader  member.ID
	term    uint64
	heardAt time.Time
}

// recordClaims notes which groups a member serves. The status may be old, but a term has only one leader. t.mu is held.
func (t *Tracker) recordClaims(s *Status) {
	for _, r := range s.Replicas {
		if r.Serving && r.Leader == s.ID && r.Term >= t.claims[r.Group].term {
			t.claims[r.Group] = claim{s.ID, r.Term, time.Now()}
			t.announce(r.Group, r.Term)
		}
	}
}

// tenure is the newest term in which a group is known to have had a serving leader.
type tenure struct {
	term   uint64
	ctx    context.Context // ends with the news of a later one
	cancel context.CancelFunc
}

// NextLeader returns a context that ends when this node learns that a group has a new leader, which is serving.
func (t *Tracker) NextLeader(group uint32) context.Context {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.tenures[group].ctx == nil {
		t.announce(group, 0)
	}
	return t.tenures[group].ctx
}

// AnnounceLeadership tells this node and all others that it has begun to serve a group. Nodes without a replica, or
// with a stuck one, have no other way to find out.
func (t *Tracker) AnnounceLeadership(ctx context.Context, group uint32, term uint64) {
	t.mu.Lock()
	t.announce(group, term)
	t.mu.Unlock()
	t.askOthers(ctx)
}

// announce ends the context of [Tracker.NextLeader], if the term is news. t.mu is held.
func (t *Tracker) announce(group uint32, term uint64) {
	if old, ok := t.tenures[group]; ok {
		if term <= old.term {
			return
		}
		old.cancel()
	}
	next := tenure{term: term}
	next.ctx, next.cancel = context.WithCancel(context.Background())
	t.tenures[group] = next
}

// ServingLeader returns the other member that has recently said that it serves a group. If there is none, it returns ""
// and the time since the last one did, or 0. It is fast enough for each take.
func (t *Tracker) ServingLeader(group uint32) (id member.ID, silentFor time.Duration) {
	t.mu.Lock()
	defer t.mu.Unlock()
	c, ok := t.claims[group]
	if ok && !isRecent(c.heardAt) {
		return "", time.Since(c.heardAt)
	}
	return c.leader, 0
}

// LeaderSince is like [Tracker.ServingLeader], but ignores the leaders of earlier terms.
func (t *Tracker) LeaderSince(group uint32, term uint64) member.ID {
	t.mu.Lock()
	defer t.mu.Unlock()
	if c := t.claims[group]; c.term >= term && isRecent(c.heardAt) {
		return c.leader
	}
	return ""
}

// ServingTerm returns the newest term in which another member has said that it serves a group, or 0.
func (t *Tracker) ServingTerm(group uint32) uint64 {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.claims[group].term
}

// NewestReplica returns the status of the other members' most advanced replica of a group that lists the voters.
func (t *Tracker) NewestReplica(group uint32) (newest ReplicaStatus, found bool) {
	for _, m := range t.Members() {
		s, _ := t.Status(m.ID)
		r, _ := s.Replica(group)
		if r.Voters != nil && (!found || r.Commit > newest.Commit || r.Commit == newest.Commit && r.Term > newest.Term) {
			newest, found = r, true
		}
	}
	return newest, found
}
