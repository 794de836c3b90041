package fsm

import (
	"bytes"
	"cmp"
	"slices"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fair"
)

// Bounds of the memory for client sessions, for each shard.
const (
	// SessionWindow is how long a session is kept after its last use: 10 minutes of cluster
	// time, in nanoseconds. After that, a retry starts a new session.
	SessionWindow = 10 * 60 * 1_000_000_000
	// MaxSessionReplies is how many answers of one session are kept. Beyond that, operations fail until
	// the session acknowledges answers.
	MaxSessionReplies = 1024
)

// session remembers the answers to one client, as in section 6.3 of Ongaro's dissertation.
//
// Invariant: acked < replies[0].seq < replies[1].seq and so on.
type session struct {
	epoch    uint64 // cow.epoch when it was made; see sessionStore.makeWritable
	id       [16]byte
	caller   uint64
	lastUsed uint64 // stamp of the last use
	acked    uint64 // the client has all answers up to this number
	replies  []storedReply
}

// storedReply is the answer to one batch. Its bytes never change.
type storedReply struct {
	seq   uint64
	reply []byte
}

// sessionStore holds the sessions of a shard, ordered by last use.
type sessionStore struct {
	byID           map[[16]byte]*sessionNode
	oldest, newest *sessionNode // least and most recently used
	cow            *cow
	quota          *fair.Share
}

type sessionNode struct {
	*session
	older, newer *sessionNode
}

// begin finds or makes the session of a batch. It returns one of three things: the stored answer
// of a repeated batch, an error, or the session, in which to store the answer.
func (ss *sessionStore) begin(req *api.Session, caller, now uint64) (*session, []byte, opError) {
	n := ss.byID[req.ID]
	if n != nil && expired(n.lastUsed, now, SessionWindow) {
		ss.drop(n)
		n = nil
	}
	if n == nil {
		if !ss.quota.Fits(caller, sessionBytes) {
			return nil, nil, errOverQuota
		}
		n = ss.add(&session{epoch: ss.cow.epoch, id: req.ID, caller: caller})
	} else {
		ss.unlink(n)
		ss.makeWritable(n)
		ss.link(n)
	}
	s := n.session
	s.lastUsed = now
	ss.ack(s, req.Acked)
	if req.Seq <= s.acked {
		return nil, nil, opError{api.SessionStale, "the session has acknowledged the answer to this sequence number"}
	}
	i, found := s.search(req.Seq)
	if found {
		return nil, s.replies[i].reply, opError{}
	}
	if len(s.replies) >= MaxSessionReplies {
		return nil, nil, opError{api.TooManyRequests, "the client has not acknowledged the results of too many earlier batches"}
	}
	if !ss.quota.Fits(s.caller, replyBytes) { // the reply's size isn't known yet, so it may exceed the quota
		return nil, nil, errOverQuota
	}
	return s, nil, opError{}
}

// add adds a session as the most recently used.
func (ss *sessionStore) add(s *session) *sessionNode {
	n := &sessionNode{session: s}
	ss.byID[s.id] = n
	ss.quota.Add(s.caller, sessionBytes)
	ss.link(n)
	return n
}

// store keeps a copy of the answer to seq.
func (ss *sessionStore) store(s *session, seq uint64, reply []byte) {
	i, _ := s.search(seq)
	s.replies = slices.Insert(s.replies, i, storedReply{seq, bytes.Clone(reply)})
	ss.quota.Add(s.caller, replyBytes+len(reply))
}

func (s *session) search(seq uint64) (int, bool) {
	return slices.BinarySearchFunc(s.replies, seq, func(r storedReply, seq uint64) int {
		return cmp.Compare(r.seq, seq)
	})
}

// ack removes the answers that the client has acknowledged.
func (ss *sessionStore) ack(s *session, acked uint64) {
	s.acked = max(s.acked, acked)
	n := 0
	for n < len(s.replies) && s.replies[n].seq <= s.acked {
		ss.quota.Add(s.caller, -replyBytes-len(s.replies[n].reply))
		n++
	}
	s.replies = slices.Delete(s.replies, 0, n)
}

// expire removes at most budget sessions that have expired.
func (ss *sessionStore) expire(now uint64, budget int) {
	for ; budget > 0 && ss.oldest != nil && expired(ss.oldest.lastUsed, now, SessionWindow); budget-- {
		ss.drop(ss.oldest)
	}
}

func (ss *sessionStore) drop(n *sessionNode) {
	ss.unlink(n)
	delete(ss.byID, n.id)
	ss.quota.Add(n.caller, -sessionBytes)
	for _, r := range n.replies {
		ss.quota.Add(n.caller, -replyBytes-len(r.reply))
	}
}

// makeWritable copies n's session if a capture shares it, so that it can be changed.
func (ss *sessionStore) makeWritable(n *sessionNode) {
	if n.epoch < ss.cow.shared {
		s := *n.session
		s.epoch, s.replies = ss.cow.epoch, slices.Clone(s.replies)
		n.session = &s
	}
}

// link makes n the most recently used session.
func (ss *sessionStore) link(n *sessionNode) {
	n.older, n.newer = ss.newest, nil
	if ss.newest != nil {
		ss.newest.newer = n
	} else {
		ss.oldest = n
	}
	ss.newest = n
}

func (ss *sessionStore) unlink(n *sessionNode) {
	if n.older != nil {
		n.older.newer = n.newer
	} else {
		ss.oldest = n.newer
	}
	if n.newer != nil {
		n.newer.older = n.older
	} else {
		ss.newest = n.older
	}
}

// list returns the sessions, the least recently used first.
func (ss *sessionStore) list() []*session {
	l := make([]*session, 0, len(ss.byID))
	for n := ss.oldest; n != nil; n = n.newer {
		l = append(l, n.session)
	}
	return l
}
