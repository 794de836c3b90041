package peers

import (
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
		}
	}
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
