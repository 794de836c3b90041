package batcher

import (
	"crypto/rand"
	"slices"

	"github.com/rlstore/rlstore/internal/wire"
)

// maxUnacked is how far a session may get ahead of a batch that is stuck. The shard stores all replies since that
// one, and refuses batches once it has 1,024.
const maxUnacked = 512

// nextInSession numbers the next batch. s.mu is held.
//
// A sender usually has one session. If a stuck batch holds that up, later batches use another, while the stuck one
// keeps its own, so that the shard still recognizes it. Afterwards the sender returns to the first session, which lets
// the shard forget its replies. There is at most one more session than batches in flight.
func (s *Sender) nextInSession() wire.Session {
	for i := 0; ; i++ {
		if i == len(s.sessions) {
			s.sessions = append(s.sessions, wire.Session{})
			rand.Read(s.sessions[i].ID[:]) // never fails
		}
		session := &s.sessions[i]
		if session.Acked = s.acked(session); session.Seq-session.Acked < maxUnacked {
			session.Seq++
			return *session
		}
	}
}

// acked returns the number up to which the shard may forget the replies. It will never apply those batches again,
// even if a copy arrives late. The number is therefore below every batch that still has callers. s.mu is held.
func (s *Sender) acked(session *wire.Session) uint64 {
	acked := session.Seq
	for _, b := range s.inFlight {
		if b.session.ID == session.ID && b.partsLeft > 0 {
			acked = min(acked, b.session.Seq-1)
		}
	}
	return acked
}

// dropSession keeps later batches out of a session. s.mu is held.
func (s *Sender) dropSession(id [16]byte) {
	s.sessions = slices.DeleteFunc(s.sessions, func(session wire.Session) bool { return session.ID == id })
}
