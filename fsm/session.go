package fsm

import (
	"bytes"
	"slices"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fair"
)

// Bounds of the memory for client sessions, for each shard.
const (
	// SessionWindow is how long a session is kept after its last use: 10 minutes of cluster
	// time, in nanoseconds. After that, a retry starts a new session.
	SessionWindow = 10 * 60 * 1_000_000_000
	// MaxSessionReplies is how many answers of one session are kept. Then operations fail until
	// the session acknowledges answers.
	MaxSessionReplies = 1024
)

// session remembers the answers to one client, as in section 6.3 of Ongaro's dissertation.
//
// Invariant: acked < replies[0].seq < replies[1].seq and so on.
type session struct {
	epoch   uint64 // cow.epoch when it was made; see sessions.makeWritable
	id      [16]byte
	caller  uint64
	last    uint64 // stamp of the last use
	acked   uint64 // the client has all answers up to this number
	replies []storedReply
}

// storedReply is the answer to one batch. Its bytes never change.
type storedReply struct {
	seq   uint64
	reply []byte
}

// sessions has the sessions of a shard, sorted by their last use.
type sessions struct {
	byID     map[[16]byte]*sessionNode
	old, new *sessionNode // least and most recently used
	cow      *cow
	quota    *fair.Share
}

type sessionNode struct {
	*session
	older, newer *sessionNode
}

// begin finds or makes the session of a batch. It returns one of three things: the stored answer
// of a repeated batch, an error, or the session, in which to store the answer.
func (t *sessions) begin(g *api.Session, caller, now uint64) (*session, []byte, opError) {
	n := t.byID[g.ID]
	if n != nil && expired(n.last, now, SessionWindow) {
		t.drop(n)
		n = nil
	}
	if n == nil {
		if !t.quota.Fits(caller, sessionBytes) {
			return nil, nil, overQuota
		}
		n = t.add(&session{epoch: t.cow.epoch, id: g.ID, caller: caller})
	} else {
		t.unlink(n)
		t.makeWritable(n)
		t.link(n)
	}
	s := n.session
	s.last = now
	t.ack(s, g.Acked)
	if g.Seq <= s.acked {
		return nil, nil, opError{api.SessionStale, "the session has acknowledged the answer to this sequence number"}
	}
	i, found := s.search(g.Seq)
	if found {
		return nil, s.replies[i].reply, opError{}
	}
	if len(s.replies) >= MaxSessionReplies {
		return nil, nil, opError{api.TooManyRequests, "the client has not acknowledged the results of too many earlier batches"}
	}
	if !t.quota.Fits(s.caller, answerBytes) { // the last answer may need more
		return nil, nil, overQuota
	}
	return s, nil, opError{}
}

// add adds a session as the most recently used.
func (t *sessions) add(s *session) *sessionNode {
	n := &sessionNode{session: s}
	t.byID[s.id] = n
	t.quota.Add(s.caller, sessionBytes)
	t.link(n)
	return n
}

// store keeps a copy of the answer to seq.
func (t *sessions) store(s *session, seq uint64, reply []byte) {
	i, _ := s.search(seq)
	s.replies = slices.Insert(s.replies, i, storedReply{seq, bytes.Clone(reply)})
	t.quota.Add(s.caller, answerBytes+len(reply))
}

func (s *session) search(seq uint64) (int, bool) {
	return slices.BinarySearchFunc(s.replies, seq, func(r storedReply, seq uint64) int {
		switch {
		case r.seq < seq:
			return -1
		case r.seq > seq:
			return 1
		}
		return 0
	})
}

// ack removes the answers that the client has acknowledged.
func (t *sessions) ack(s *session, acked uint64) {
	s.acked = max(s.acked, acked)
	n := 0
	for n < len(s.replies) && s.replies[n].seq <= s.acked {
		t.quota.Add(s.caller, -answerBytes-len(s.replies[n].reply))
		n++
	}
	s.replies = slices.Delete(s.replies, 0, n)
}

// expire removes at most budget sessions that have expired.
func (t *sessions) expire(now uint64, budget int) {
	for ; budget > 0 && t.old != nil && expired(t.old.last, now, SessionWindow); budget-- {
		t.drop(t.old)
	}
}

func (t *sessions) drop(n *sessionNode) {
	t.unlink(n)
	delete(t.byID, n.id)
	t.quota.Add(n.caller, -sessionBytes)
	for _, r := range n.replies {
		t.quota.Add(n.caller, -answerBytes-len(r.reply))
	}
}

// makeWritable copies n's session if a capture shares it, so that it can be changed.
func (t *sessions) makeWritable(n *sessionNode) {
	if n.epoch < t.cow.shared {
		s := *n.session
		s.epoch, s.replies = t.cow.epoch, slices.Clone(s.replies)
		n.session = &s
	}
}

// link makes n the most recently used session.
func (t *sessions) link(n *sessionNode) {
	n.older, n.newer = t.new, nil
	if t.new != nil {
		t.new.newer = n
	} else {
		t.old = n
	}
	t.new = n
}

func (t *sessions) unlink(n *sessionNode) {
	if n.older != nil {
		n.older.newer = n.newer
	} else {
		t.old = n.newer
	}
	if n.newer != nil {
		n.newer.older = n.older
	} else {
		t.new = n.older
	}
}

// list returns the sessions, the least recently used first.
func (t *sessions) list() []*session {
	l := make([]*session, 0, len(t.byID))
	for n := t.old; n != nil; n = n.newer {
		l = append(l, n.session)
	}
	return l
}
