package client

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/rlstore/rlstore/internal/wire"
)

const (
	// maxItems limits the operations in a batch that callers share.
	maxItems = 4096
	// maxBatchBytes limits the size of a shared batch. It leaves room for the limits, so that
	// the batch fits in one log entry.
	maxBatchBytes = wire.MaxEntry / 4 * 3
	// maxAtomicBytes limits the size of an atomic batch. Even with its policies, it stays below api.MaxBody.
	maxAtomicBytes = 2 << 20
	// abandonDelay is how long a request may continue without callers. Canceling it closes its connection.
	abandonDelay = 100 * time.Millisecond
)

// batch is a group of operations that are sent in one request, with one sequence number.
//
// sender.mu guards its fields. Once the batch is sealed, only its worker and its current attempt change items,
// progress and lastErr, so the worker reads them without the lock between attempts.
type batch struct {
	sender    *sender
	items     []item
	bytes     int
	exclusive bool // other callers can't add items
	atomic    bool

	progress progress
	waiting  int                // items whose caller is still waiting
	departed map[*call]bool     // calls that have failed since the batch was sealed
	cancel   context.CancelFunc // stops the worker's retries
	lastErr  error

	attempt       *attempt // in flight, or nil
	session       wire.Session
	body          []byte // the encoded request
	needsEncoding bool   // the body must be encoded before the next attempt
}

// progress says whether the store may have applied a batch. Callers who leave get an error that depends
// on it.
//
//	from      event                          to
//	queued    a worker takes the batch       unsent
//	unsent    an attempt begins to send it   sent
//	sent      the store refuses it           unsent
//	sent      it needs another attempt       outcomeUnknown
type progress int

const (
	queued         progress = iota // callers can add items
	unsent                         // the store has not applied it, and won't
	sent                           // the current attempt may have reached the store
	outcomeUnknown                 // an earlier attempt may have been applied; only a reply can tell
)

// seal closes the batch to new items when a worker takes it. b.sender.mu is held.
func (b *batch) seal(cancel context.CancelFunc) {
	b.progress, b.needsEncoding, b.cancel = unsent, true, cancel
}

// nextAttempt prepares another request for the batch. It returns nil if no caller is waiting.
func (b *batch) nextAttempt() *attempt {
	s := b.sender
	s.mu.Lock()
	if b.waiting == 0 || s.closed {
		s.mu.Unlock()
		return nil
	}
	if b.progress == sent {
		b.progress = outcomeUnknown
	}
	encode := b.needsEncoding && b.progress == unsent
	if encode {
		b.assignSeq()
	}
	a := &attempt{batch: b}
	b.attempt = a
	s.mu.Unlock()
	if encode {
		b.body = b.encode()
	}
	a.body = b.body
	return a
}

// recordError records why the batch needs another attempt.
func (b *batch) recordError(err error) {
	b.sender.mu.Lock()
	defer b.sender.mu.Unlock()
	b.lastErr = err
	b.sender.startWorker() // other batches need not wait for this one
}

// leave removes the items of a failed call. It reports whether they may have been applied, or may still
// be, and returns the last error of the batch.
func (b *batch) leave(cl *call) (maybeApplied bool, lastErr error) {
	s := b.sender
	s.mu.Lock()
	defer s.mu.Unlock()
	for i := range b.items {
		if b.items[i].call == cl {
			b.waiting--
			s.setProbe(&b.items[i])
		}
	}
	s.lastErr = cmp.Or(b.lastErr, s.lastErr)
	if b.progress == queued {
		b.items = slices.DeleteFunc(b.items, func(it item) bool { return it.call == cl })
		if len(b.items) == 0 {
			s.queue = slices.DeleteFunc(s.queue, func(q *batch) bool { return q == b })
		}
		return false, b.lastErr
	}
	if b.departed == nil {
		b.departed = map[*call]bool{}
	}
	b.departed[cl] = true
	if b.progress == unsent {
		// Stop the current attempt before it sends anything. The next one omits the items of cl.
		b.needsEncoding = true
		if b.attempt != nil {
			b.attempt.stopped = true
		}
	}
	if b.abandoned() && b.progress == sent {
		time.AfterFunc(abandonDelay, b.cancel)
		s.startWorker()
	} else if b.abandoned() {
		b.cancel()
	}
	return b.progress >= sent, b.lastErr
}

// abandoned reports whether the last caller has left without an answer. sender.mu is held.
func (b *batch) abandoned() bool { return b.waiting == 0 && b.departed != nil }

// keepOnly marks all items as answered, except those at the given indexes, which must be ascending.
func (b *batch) keepOnly(indexes []int) {
	b.sender.mu.Lock()
	defer b.sender.mu.Unlock()
	b.waiting = 0
	for i := range b.items {
		if len(indexes) == 0 || indexes[0] != i {
			b.items[i].call = nil
			continue
		}
		indexes = indexes[1:]
		if !b.departed[b.items[i].call] {
			b.waiting++
		}
	}
}

// assignSeq gives the batch the next sequence number of the session, and removes callers that have left.
// b.sender.mu is held, and b is in flight.
func (b *batch) assignSeq() {
	s := b.sender
	if len(b.departed) > 0 {
		b.items = slices.DeleteFunc(b.items, func(it item) bool { return b.departed[it.call] })
	}
	s.seq++
	b.session = wire.Session{ID: s.session, Seq: s.seq}
	b.needsEncoding = false
	// Acked lets the store forget the answers up to that number. It will never apply those batches
	// again, even if a copy arrives late. Acked must therefore be below every batch that still has callers.
	acked := s.seq - 1
	for _, f := range s.inFlight {
		if f.session.ID == s.session && f.session.Seq != 0 && !f.abandoned() {
			acked = min(acked, f.session.Seq-1)
		}
	}
	b.session.Acked = acked
}

// hasRoom reports whether items can be added.
func (b *batch) hasRoom(items []item) bool {
	return !b.exclusive && len(b.items)+len(items) <= maxItems && b.bytes+totalSize(items) <= maxBatchBytes
}

// unanswered returns a copy of the items that have no answer.
func (b *batch) unanswered() []item {
	return slices.DeleteFunc(slices.Clone(b.items), func(it item) bool { return it.call == nil })
}

// encode encodes the request. Only the worker that sends the batch calls it.
func (b *batch) encode() []byte {
	out := wire.Batch{Atomic: b.atomic, Session: b.session, Ops: make([]byte, 0, b.bytes)}
	indexes := map[string]int{} // into out.Policies; inline limits are JSON, so they never equal a name
	var last *item              // the previous item with a policy
	policy := 0                 // index of its policy
	for i := range b.items {
		it := &b.items[i]
		op := it.Op
		if !it.Kind.ActsOnHold() {
			if last == nil || last.policy != it.policy || last.inline != it.inline {
				policy = addPolicy(&out, it, indexes)
			}
			last, op.Policy = it, policy
		}
		out.Add(op)
	}
	return wire.AppendBatch(make([]byte, 0, len(out.Ops)+64+32*len(out.Policies)), &out)
}

// addPolicy returns the index of an item's policy in the batch. It adds the policy if it is new.
func addPolicy(out *wire.Batch, it *item, indexes map[string]int) int {
	if i, ok := indexes[it.policy]; ok {
		return i
	}
	p := wire.PolicyRef{Name: it.policy}
	if it.inline {
		p = wire.PolicyRef{Inline: []byte(it.policy)}
	}
	i := len(out.Policies)
	indexes[it.policy] = i
	out.Policies = append(out.Policies, p)
	return i
}
