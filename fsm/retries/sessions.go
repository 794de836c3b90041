package retries

import (
	"cmp"
	"container/list"
	"encoding/binary"
	"iter"
	"slices"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/cluster/fair"
	"github.com/rlstore/rlstore/internal/wire"
	"github.com/rlstore/rlstore/internal/wire/codec"
	"github.com/rlstore/rlstore/internal/wire/formats"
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
// secret: any caller who knows it can read and acknowledge the answers, and use the owner's share.
//
// Invariant: acked < replies[0].seq < replies[1].seq and so on.
type Session struct {
	captured bool // a capture may be reading the other fields; see Sessions.makeWritable
	id       [16]byte
	caller   uint64 // the owner, who created it
	lastUsed uint64 // timestamp of the last use
	acked    uint64 // the client has all answers up to this number
	replies  []storedReply
	regions  regions // has the keys of all its batches
	answered []span  // sorted, and never changed in place. A fork may have given these batches' replies to another shard
}

// bytes returns how much of its caller's share the session uses.
func (s *Session) bytes() int {
	n := sessionBytes + len(s.answered)*spanBytes
	for _, r := range s.replies {
		n += replyBytes + len(r.reply)
	}
	return n
}

// storedReply is the answer to one batch. Its bytes never change.
type storedReply struct {
	seq   uint64
	slot  uint16 // of the batch's first key, or anySlot
	reply []byte
}

// Sessions holds the sessions of a shard, ordered by last use.
type Sessions struct {
	byID   map[[16]byte]*list.Element
	byUse  *list.List // of *Session, the least recently used first
	closed []Closed
	memory *fair.Share
}

// NewSessions returns an empty store that counts against the given memory.
func NewSessions(memory *fair.Share) *Sessions {
	return &Sessions{byID: newSessionIndex(), byUse: list.New(), memory: memory}
}

func newSessionIndex() map[[16]byte]*list.Element { return map[[16]byte]*list.Element{} }

// Len returns the number of sessions.
func (ss *Sessions) Len() int { return len(ss.byID) }

// Begin finds or creates a batch's session. It returns one of three things: the stored answer to a retried
// batch, an error, or the session in which to store the answer. A batch without a session gets none of them.
func (ss *Sessions) Begin(req *wire.Session, caller, now uint64, format uint8) (*Session, []byte, Rejection) {
	if req.Seq == 0 {
		return nil, nil, Rejection{}
	}
	elem := ss.byID[req.ID]
	if elem == nil || ss.dropIfExpired(elem, now) {
		if req.MayRepeat() && ss.mayBeClosed(req.ID) {
			return nil, nil, Rejection{api.SessionStale, "a split has closed the session; start a new one"}
		}
		if !ss.memory.Fits(caller, sessionBytes) {
			return nil, nil, OverShare
		}
		elem = ss.add(newSession(req.ID, caller, format))
	}
	ss.byUse.MoveToBack(elem)
	s := ss.makeWritable(elem)
	s.lastUsed = now
	ss.ack(s, req.Acked)
	if req.Seq <= s.acked {
		return nil, nil, Rejection{api.SessionStale, "the session has acknowledged the answer to this sequence number"}
	}
	i, found := s.search(req.Seq)
	if found {
		return nil, s.replies[i].reply, Rejection{}
	}
	if s.wasAnswered(req.Seq) { // a pool has changed the slot of its first key
		return nil, nil, Rejection{api.SessionStale, "a split has moved the answer to this sequence number to another shard"}
	}
	if len(s.replies) >= maxSessionReplies {
		return nil, nil, Rejection{api.TooManyRequests,
			"the client has not acknowledged the results of too many earlier batches"}
	}
	if !ss.memory.Fits(s.caller, replyBytes) { // the reply's size isn't known yet, so it may exceed the caller's share
		return nil, nil, OverShare
	}
	return s, nil, Rejection{}
}

// Reply returns the stored answer to a batch, or nil.
func (ss *Sessions) Reply(req *wire.Session, now uint64) []byte {
	if elem := ss.byID[req.ID]; elem != nil {
		s := elem.Value.(*Session)
		if i, found := s.search(req.Seq); found && !expired(s.lastUsed, now, SessionWindow) {
			return s.replies[i].reply
		}
	}
	return nil
}

func newSession(id [16]byte, caller uint64, format uint8) *Session {
	s := &Session{id: id, caller: caller}
	if !formats.DividedAnswers.In(format) {
		s.regions = allRegions
	}
	return s
}

// add adds a session as the most recently used.
func (ss *Sessions) add(s *Session) *list.Element {
	elem := ss.byUse.PushBack(s)
	ss.byID[s.id] = elem
	ss.memory.Add(s.caller, s.bytes())
	return elem
}

// SaveReply keeps a copy of the answer to seq.
func (ss *Sessions) SaveReply(s *Session, seq uint64, keys Keys, reply []byte, format uint8) {
	if !formats.DividedAnswers.In(format) {
		keys.first = anySlot
	}
	s.regions |= keys.regions
	ss.addToReply(s, seq, keys.first, reply)
}

// addToReply adds a reply, or its next piece.
func (ss *Sessions) addToReply(s *Session, seq uint64, slot uint16, reply []byte) {
	i, found := s.search(seq)
	if !found {
		s.replies = slices.Insert(s.replies, i, storedReply{seq: seq, slot: slot})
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
	for len(s.answered) > 0 && s.answered[0].last <= s.acked {
		ss.memory.Add(s.caller, -spanBytes)
		s.answered = s.answered[1:]
	}
}

// Expire removes at most budget sessions that have expired.
func (ss *Sessions) Expire(now uint64, budget int) {
	ss.expireClosed(now)
	for budget > 0 && ss.byUse.Len() > 0 && ss.dropIfExpired(ss.byUse.Front(), now) {
		budget--
	}
}

func (ss *Sessions) dropIfExpired(elem *list.Element, now uint64) (dropped bool) {
	if !expired(elem.Value.(*Session).lastUsed, now, SessionWindow) {
		return false
	}
	ss.remove(elem)
	return true
}

func (ss *Sessions) remove(elem *list.Element) {
	s := ss.byUse.Remove(elem).(*Session)
	delete(ss.byID, s.id)
	ss.memory.Add(s.caller, -s.bytes())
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

// Append appends a captured session without its replies, as a snapshot has it:
//
//	16 bytes id; uvarint timestamp of the last use; uvarint acked
//	from format 5 on: u64 regions; uvarint number of answered spans, each uvarint first, last
//	u64 caller, unless that is 0
func (s *Session) Append(dst []byte, format uint8) []byte {
	dst = binary.AppendUvarint(binary.AppendUvarint(append(dst, s.id[:]...), s.lastUsed), s.acked)
	if formats.DividedAnswers.In(format) {
		dst = binary.LittleEndian.AppendUint64(dst, uint64(s.regions))
		dst = binary.AppendUvarint(dst, uint64(len(s.answered)))
		for _, sp := range s.answered {
			dst = binary.AppendUvarint(binary.AppendUvarint(dst, sp.first), sp.last)
		}
	}
	return codec.AppendUnlessZero(dst, s.caller)
}

// Replies iterates over the replies of a captured session, by sequence number. Each comes with the head that its pieces
// have in a snapshot, which is valid until the next one:
//
//	uvarint sequence number; from format 5 on, uvarint slot of its first key, or 4096 if that is unknown
func (s *Session) Replies(format uint8) iter.Seq2[[]byte, []byte] {
	return func(yield func(head, reply []byte) bool) {
		var head []byte
		for _, r := range s.replies {
			head = binary.AppendUvarint(head[:0], r.seq)
			if formats.DividedAnswers.In(format) {
				head = binary.AppendUvarint(head, uint64(r.slot))
			}
			if !yield(head, r.reply) {
				return
			}
		}
	}
}

// Load adds a session that [Session.Append] has written. It must be the rest of r. Add its replies with LoadReply.
func (ss *Sessions) Load(r *codec.Reader, format uint8) *Session {
	s := newSession([16]byte{}, 0, format)
	copy(s.id[:], r.Bytes(16))
	s.lastUsed, s.acked = r.Uvarint(), r.Uvarint()
	if formats.DividedAnswers.In(format) {
		s.regions = regions(r.Fixed(8))
		for n := r.Uvarint(); n > 0 && r.Err() == nil; n-- {
			s.answered = append(s.answered, span{r.Uvarint(), r.Uvarint()})
		}
	}
	if r.Len() > 0 {
		s.caller = r.Fixed(8)
	}
	ss.add(s)
	return s
}

// LoadReply adds a piece of a reply, with the head from [Session.Replies]. It must be the rest of r.
func (ss *Sessions) LoadReply(s *Session, r *codec.Reader, format uint8) {
	seq, slot := r.Uvarint(), uint16(anySlot)
	if formats.DividedAnswers.In(format) {
		slot = uint16(r.Number(0, anySlot))
	}
	ss.addToReply(s, seq, slot, r.Rest())
}
