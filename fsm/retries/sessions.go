package retries

import (
	"cmp"
	"container/list"
	"encoding/binary"
	"iter"
	"slices"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/codec"
	"github.com/rlstore/rlstore/internal/fair"
	"github.com/rlstore/rlstore/internal/wire"
)

// These limit the memory of one session.
const (
	// SessionWindow is how long a session is kept after its last use: 10 minutes of cluster
	// time, in nanoseconds. After that, a retry starts a new session.
	SessionWindow = 10 * 60 * 1_000_000_000
	// maxSessionReplies is how many answers are kept per session. Beyond that, operations fail until
	// the session acknowledges answers.
	maxSessionReplies = 1024
)

// Session remembers the answers to one client, as in section 6.3 of Ongaro's dissertation. Its id is a
// secret: any caller who knows it can read and acknowledge the answers, and use the owner's quota.
//
// Invariant: acked < replies[0].seq < replies[1].seq and so on.
type Session struct {
	captured bool // a capture may be reading the other fields; see Sessions.makeWritable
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

// Sessions holds the sessions of a shard, ordered by last use.
type Sessions struct {
	byID   map[[16]byte]*list.Element
	byUse  *list.List // of *Session, the least recently used first
	memory *fair.Share
}

// NewSessions returns an empty store that counts against the given memory.
func NewSessions(memory *fair.Share) *Sessions {
	return &Sessions{map[[16]byte]*list.Element{}, list.New(), memory}
}

// Len returns the number of sessions.
func (ss *Sessions) Len() int { return len(ss.byID) }

// Begin finds or creates a batch's session. It returns one of three things: the stored answer to a retried
// batch, an error, or the session in which to store the answer. A batch without a session gets none of them.
func (ss *Sessions) Begin(req *wire.Session, caller, now uint64) (*Session, []byte, Refusal) {
	if req.Seq == 0 {
		return nil, nil, Refusal{}
	}
	elem := ss.byID[req.ID]
	if elem == nil || ss.dropIfExpired(elem, now) {
		if !ss.memory.Fits(caller, sessionBytes) {
			return nil, nil, OverQuota
		}
		elem = ss.add(&Session{id: req.ID, caller: caller})
	}
	ss.byUse.MoveToBack(elem)
	s := ss.makeWritable(elem)
	s.lastUsed = now
	ss.ack(s, req.Acked)
	if req.Seq <= s.acked {
		return nil, nil, Refusal{api.SessionStale, "the session has acknowledged the answer to this sequence number"}
	}
	i, found := s.search(req.Seq)
	if found {
		return nil, s.replies[i].reply, Refusal{}
	}
	if len(s.replies) >= maxSessionReplies {
		return nil, nil, Refusal{api.TooManyRequests,
			"the client has not acknowledged the results of too many earlier batches"}
	}
	if !ss.memory.Fits(s.caller, replyBytes) { // the reply's size isn't known yet, so it may exceed the quota
		return nil, nil, OverQuota
	}
	return s, nil, Refusal{}
}

// add adds a session as the most recently used.
func (ss *Sessions) add(s *Session) *list.Element {
	elem := ss.byUse.PushBack(s)
	ss.byID[s.id] = elem
	ss.memory.Add(s.caller, sessionBytes)
	return elem
}

// SaveReply keeps a copy of the answer to seq. When a snapshot is loaded, a long answer may arrive in several pieces.
func (ss *Sessions) SaveReply(s *Session, seq uint64, reply []byte) {
	i, found := s.search(seq)
	if !found {
		s.replies = slices.Insert(s.replies, i, storedReply{seq: seq})
		ss.memory.Add(s.caller, replyBytes)
	}
	s.replies[i].reply = append(s.replies[i].reply, reply...)
	ss.memory.Add(s.caller, len(reply))
}

func (s *Session) search(seq uint64) (int, bool) {
	return slices.BinarySearchFunc(s.replies, seq, func(r storedReply, seq uint64) int {
		return cmp.Compare(r.seq, seq)
	})
}

// ack removes the answers that the client has acknowledged.
func (ss *Sessions) ack(s *Session, acked uint64) {
	s.acked = max(s.acked, acked)
	n := 0
	for n < len(s.replies) && s.replies[n].seq <= s.acked {
		ss.memory.Add(s.caller, -replyBytes-len(s.replies[n].reply))
		n++
	}
	s.replies = slices.Delete(s.replies, 0, n)
}

// Expire removes at most budget sessions that have expired.
func (ss *Sessions) Expire(now uint64, budget int) {
	for budget > 0 && ss.byUse.Len() > 0 && ss.dropIfExpired(ss.byUse.Front(), now) {
		budget--
	}
}

func (ss *Sessions) dropIfExpired(elem *list.Element, now uint64) (dropped bool) {
	s := elem.Value.(*Session)
	if !expired(s.lastUsed, now, SessionWindow) {
		return false
	}
	ss.byUse.Remove(elem)
	delete(ss.byID, s.id)
	ss.memory.Add(s.caller, -sessionBytes)
	for _, r := range s.replies {
		ss.memory.Add(s.caller, -replyBytes-len(r.reply))
	}
	return true
}

// makeWritable returns elem's session, after replacing it with a copy if a capture may share it.
func (ss *Sessions) makeWritable(elem *list.Element) *Session {
	if s := elem.Value.(*Session); s.captured {
		clone := *s
		clone.captured, clone.replies = false, slices.Clone(s.replies)
		elem.Value = &clone
	}
	return elem.Value.(*Session)
}

// Capture freezes the sessions and returns them, the least recently used first.
func (ss *Sessions) Capture() []*Session {
	all := make([]*Session, 0, len(ss.byID))
	for elem := ss.byUse.Front(); elem != nil; elem = elem.Next() {
		s := elem.Value.(*Session)
		s.captured = true
		all = append(all, s)
	}
	return all
}

// CopyTo adds all sessions to an empty store.
func (ss *Sessions) CopyTo(to *Sessions) {
	for _, s := range ss.Capture() {
		clone := &Session{id: s.id, caller: s.caller, lastUsed: s.lastUsed, acked: s.acked}
		to.add(clone)
		for seq, reply := range s.Replies() {
			to.SaveReply(clone, seq, reply)
		}
	}
}

// Append appends a captured session without its replies, as a snapshot has it:
//
//	16 bytes id; uvarint stamp of the last use; uvarint acked; u64 caller, unless that is 0
func (s *Session) Append(dst []byte) []byte {
	dst = binary.AppendUvarint(binary.AppendUvarint(append(dst, s.id[:]...), s.lastUsed), s.acked)
	return codec.AppendUnlessZero(dst, s.caller)
}

// Replies iterates over the replies of a captured session, by sequence number.
func (s *Session) Replies() iter.Seq2[uint64, []byte] {
	return func(yield func(uint64, []byte) bool) {
		for _, r := range s.replies {
			if !yield(r.seq, r.reply) {
				return
			}
		}
	}
}

// Load adds a session that [Session.Append] has written. It must be the rest of r. Add its replies with SaveReply.
func (ss *Sessions) Load(r *codec.Reader) *Session {
	s := &Session{}
	copy(s.id[:], r.Bytes(16))
	s.lastUsed, s.acked = r.Uvarint(), r.Uvarint()
	if r.Len() > 0 {
		s.caller = r.Fixed(8)
	}
	ss.add(s)
	return s
}
