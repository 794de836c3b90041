package peers

import (
	"slices"
	"sync"
	"time"

	"github.com/rlstore/rlstore/raftnode/member"
)

// A follower's own commit index says nothing about its lag, because the leader caps it at the entries that it sends
// (workaround "early commits"). So each node notes the commit indexes in the leaders' statuses, which all versions
// send. A replica's lag is the time since the leader committed the first entry that the replica lacks.

const (
	// caughtUpLag is the longest lag that counts as caught up. An idle follower learns of a commit within 400 ms.
	caughtUpLag = 500 * time.Millisecond
	// behindLag is the lag at which a replica is behind. It stays so until it has caught up, so readiness doesn't flap.
	behindLag = 3 * time.Second
	// fewEntries may always be missing. One call brings them, and after an outage, their age says nothing.
	fewEntries = 16

	// markEvery and keepMarks limit a group's marks to about 50. A status may be askEvery old when it is judged.
	markEvery = 100 * time.Millisecond
	keepMarks = behindLag + 2*askEvery
)

// mark says that a leader had committed an index at some time.
type mark struct {
	at          time.Time
	term, index uint64
}

// commits is the recent history of one group.
type commits struct {
	marks  []mark // never empty; sorted by time and by index
	behind map[member.ID]bool
}

func (c *commits) newest() mark { return c.marks[len(c.marks)-1] }

func (c *commits) add(m mark) {
	switch last := c.newest(); {
	case m.term > last.term && m.index < last.index: // entries were lost, which --fsync-interval allows
		c.marks = []mark{m}
	case m.term < last.term || m.index < last.index: // the status was overtaken
	case m.at.Sub(last.at) >= markEvery:
		c.marks = append(c.marks, m)
	}
	for len(c.marks) > 1 && m.at.Sub(c.marks[1].at) > keepMarks {
		c.marks = c.marks[1:]
	}
}

// due returns the index that a replica with some lag had at a time. If the marks don't reach back so far, it returns
// the oldest index and false. Time stands still at the newest mark, as nobody can catch up without a leader.
func (c *commits) due(at time.Time, lag time.Duration) (index uint64, known bool) {
	if newest := c.newest(); at.After(newest.at) {
		at = newest.at
	}
	at = at.Add(-lag)
	next := slices.IndexFunc(c.marks, func(m mark) bool { return m.at.After(at) })
	if next == 0 {
		return c.marks[0].index, false
	}
	from, to := c.marks[next-1], c.marks[next]
	share := float64(at.Sub(from.at)) / float64(to.at.Sub(from.at))
	return from.index + uint64(share*float64(to.index-from.index)), true
}

// lags judges the replicas of all groups.
type lags struct {
	self member.ID

	mu      sync.Mutex
	byGroup map[uint32]*commits
}

// record notes the commit indexes of the groups that a node serves.
func (ls *lags) record(s *Status) {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	for _, r := range s.Replicas {
		if !r.Serving {
			continue
		}
		m := mark{time.Now(), r.Term, r.Commit}
		if c := ls.byGroup[r.Group]; c != nil {
			c.add(m)
			continue
		}
		// This node may have been down for long, so it must first catch up.
		ls.byGroup[r.Group] = &commits{marks: []mark{m}, behind: map[member.ID]bool{ls.self: true}}
	}
}

// lag is the verdict on a replica. Both fields are false if it is in between, or if no leader has been heard.
type lag struct{ caughtUp, behind bool }

// judge is the one rule for a replica that had applied an index at some time.
func (ls *lags) judge(id member.ID, group uint32, applied uint64, at time.Time) lag {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	c := ls.byGroup[group]
	if c == nil {
		return lag{}
	}
	if due, _ := c.due(at, caughtUpLag); applied+fewEntries >= due {
		delete(c.behind, id)
		return lag{caughtUp: true}
	}
	if due, known := c.due(at, behindLag); known && applied+fewEntries < due {
		c.behind[id] = true
	}
	return lag{behind: c.behind[id]}
}

// observe judges the replicas in a peer's answer. own is the status that this node sent with its request.
func (ls *lags) observe(s, own *Status) {
	for _, r := range s.Replicas {
		verdict := ls.judge(s.ID, r.Group, r.Applied, s.AskedAt)
		if verdict.behind || r.Replaying {
			s.behind = append(s.behind, r.Group)
		}
		ours, isShared := own.Replica(r.Group)
		isLevel := r.Applied+fewEntries >= ours.Commit // for a leader that isn't serving yet, and so has no marks
		if isShared && s.CanStore(r.Group) && (verdict.caughtUp || isLevel) {
			s.caughtUp = append(s.caughtUp, r.Group)
		}
	}
}

// LeaderCommit returns the commit index in the last status of a group's leader. ok is false if this node has had no
// such status since it started.
func (t *Tracker) LeaderCommit(group uint32) (index uint64, ok bool) {
	t.lags.mu.Lock()
	defer t.lags.mu.Unlock()
	if c := t.lags.byGroup[group]; c != nil {
		return c.newest().index, true
	}
	return 0, false
}

// IsSelfBehind is like [Observation.IsBehind] for this node's replica, which has applied the given index.
func (t *Tracker) IsSelfBehind(group uint32, applied uint64) bool {
	return t.lags.judge(t.cfg.Self.ID, group, applied, time.Now()).behind
}
