package fsm

import (
	"cmp"
	"container/list"
	"slices"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/fair"
	"github.com/rlstore/rlstore/internal/wire"
)

// These limit the memory of one session.
const (
	// sessionWindow is how long a session is kept after its last use: 10 minutes of cluster
	// time, in nanoseconds. After that, a retry starts a new session.
	sessionWindow = 10 * 60 * 1_000_000_000
	// maxSessionReplies is how many answers are kept per session. Beyond that, operations fail until
	// the session acknowledges answers.
	maxSessionReplies = 1024
)

// session remembers the answers to one client, as in section 6.3 of Ongaro's dissertation. Its id is a
// secret: any caller who knows it can read and acknowledge the answers, and use the owner's quota.
//
// Invariant: acked < replies[0].seq < replies[1].seq and so on.
type session struct {
	captured bool // a capture may be reading the other fields; see sessionStore.makeWritable
	id       [16]byte
	caller   uint64 // the owner, who created it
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
	byID         map[[16]byte]*list.Element
	byUse        *list.List // of *session, the least recently used first
	callerMemory *fair.Share
}

// begin finds or creates a batch's session. It returns one of three things: the stored answer to a retried
// batch, an error, or the session in which to store the answer. A batch without a session gets none of them.
func (ss *sessionStore) begin(req *wire.Session, caller, now uint64) (*session, []byte, opError) {
	if req.Seq == 0 {
		return nil, nil, opError{}
	}
	elem := ss.byID[req.ID]
	if elem == nil || ss.dropIfExpired(elem, now) {
		if !ss.callerMemory.Fits(caller, sessionBytes) {
			return nil, nil, errOverQuota
		}
		elem = ss.add(&session{id: req.ID, caller: caller})
	}
	ss.byUse.MoveToBack(elem)
	s := ss.makeWritable(elem)
	s.lastUsed = now
	ss.ack(s, req.Acked)
	if req.Seq <= s.acked {
		return nil, nil, opError{api.SessionStale, "the session has acknowledged the answer to this sequence number"}
	}
	i, found := s.search(req.Seq)
	if found {
		return nil, s.replies[i].reply, opError{}
	}
	if len(s.replies) >= maxSessionReplies {
		return nil, nil, opError{api.TooManyRequests,
			"the client has not acknowledged the results of too many earlier batches"}
	}
	if !ss.callerMemory.Fits(s.caller, replyBytes) { // the reply's size isn't known yet, so it may exceed the quota
		return nil, nil, errOverQuota
	}
	return s, nil, opError{}
}

// add adds a session as the most recently used.
func (ss *sessionStore) add(s *session) *list.Element {
	elem := ss.byUse.PushBack(s)
	ss.byID[s.id] = elem
	ss.callerMemory.Add(s.caller, sessionBytes)
	return elem
}

// saveReply keeps a copy of the answer to seq. When a snapshot is loaded, a long answer may arrive in several pieces.
func (ss *sessionStore) saveReply(s *session, seq uint64, reply []byte) {
	i, found := s.search(seq)
	if !found {
		s.replies = slices.Insert(s.replies, i, storedReply{seq: seq})
		ss.callerMemory.Add(s.caller, replyBytes)
	}
	s.replies[i].reply = append(s.replies[i].reply, reply...)
	ss.callerMemory.Add(s.caller, len(reply))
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
		ss.callerMemory.Add(s.caller, -replyBytes-len(s.replies[n].reply))
		n++
	}
	s.replies = slices.Delete(s.replies, 0, n)
}

// expire removes at most budget sessions that have expired.
func (ss *sessionStore) expire(now uint64, budget int) {
	for budget > 0 && ss.byUse.Len() > 0 && ss.dropIfExpired(ss.byUse.Front(), now) {
		budget--
	}
}

func (ss *sessionStore) dropIfExpired(elem *list.Element, now uint64) (dropped bool) {
	s := elem.Value.(*session)
	if !expired(s.lastUsed, now, sessionWindow) {
		return false
	}
	ss.byUse.Remove(elem)
	delete(ss.byID, s.id)
	ss.callerMemory.Add(s.caller, -sessionBytes)
	for _, r := range s.replies {
		ss.callerMemory.Add(s.caller, -replyBytes-len(r.reply))
	}
	return true
}

// makeWritable returns elem's session, after replacing it with a copy if a capture may share it.
func (ss *sessionStore) makeWritable(elem *list.Element) *session {
	if s := elem.Value.(*session); s.captured {
		clone := *s
		clone.captured, clone.replies = false, slices.Clone(s.replies)
		elem.Value = &clone
	}
	return elem.Value.(*session)
}

// capture freezes the sessions and returns them, the least recently used first.
func (ss *sessionStore) capture() []*session {
	all := make([]*session, 0, len(ss.byID))
	for elem := ss.byUse.Front(); elem != nil; elem = elem.Next() {
		s := elem.Value.(*session)
		s.captured = true
		all = append(all, s)
	}
	return all
}
