package batcher

import (
	"crypto/rand"
	"slices"
	"sync"

	"github.com/rlstore/rlstore/internal/wire"
)

// maxUnacked is how far a session may get ahead of a batch that is stuck. The shard stores all replies since that
// one, and rejects batches once it has 1,024.
const maxUnacked = 512

// Numbers numbers the batches for one shard. It is safe for concurrent use.
//
// It usually has one session. If a stuck batch holds that up, later batches use another, while the stuck one
// keeps its own, so that the shard still recognizes it. Afterwards it returns to the first session, which lets
// the shard forget its replies. There is at most one more session than open batches.
type Numbers struct {
	Prefix string // of the sessions' ids, which are otherwise random

	mu       sync.Mutex
	sessions []session
}

type session struct {
	id   [16]byte
	last uint64   // the highest number so far
	open []uint64 // ascending
}

// acked returns the number up to which the shard may forget the replies. It will never apply those batches again,
// even if a copy arrives late.
func (s *session) acked() uint64 {
	if len(s.open) > 0 {
		return s.open[0] - 1
	}
	return s.last
}

// Next returns the number of a new batch, which is open until [Numbers.Close].
func (n *Numbers) Next() wire.Session {
	n.mu.Lock()
	defer n.mu.Unlock()
	for i := 0; ; i++ {
		if i == len(n.sessions) {
			n.sessions = append(n.sessions, session{})
			rand.Read(n.sessions[i].id[:]) // never fails
			copy(n.sessions[i].id[:], n.Prefix)
		}
		s := &n.sessions[i]
		if acked := s.acked(); s.last-acked < maxUnacked {
			s.last++
			s.open = append(s.open, s.last)
			return wire.Session{ID: s.id, Seq: s.last, Acked: acked}
		}
	}
}

// Close says that nobody waits for a batch's reply any more. It may be called again.
func (n *Numbers) Close(batch wire.Session) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for i := range n.sessions {
		if s := &n.sessions[i]; s.id == batch.ID {
			s.open = slices.DeleteFunc(s.open, func(seq uint64) bool { return seq == batch.Seq })
		}
	}
}

// drop keeps later batches out of a session.
func (n *Numbers) drop(id [16]byte) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.sessions = slices.DeleteFunc(n.sessions, func(s session) bool { return s.id == id })
}
