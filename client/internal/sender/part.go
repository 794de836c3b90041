package sender

import (
	"cmp"
	"slices"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/wire"
)

// Item is one operation.
type Item struct {
	wire.Op
	Policy   string // a name, or a JSON array of limits; it replaces Op.Policy
	Inline   bool   // Policy is JSON
	Answered bool   // the receiver has got its result
	Index    int    // for the caller's use
}

// Estimated sizes in a batch.
const (
	OpBytes   = 16 // an operation without its strings
	holdBytes = 32
)

// Size returns an upper bound on the size of items in a batch, without the names of their policies.
func Size(items []*Item) (n int) {
	for _, it := range items {
		n += len(it.Key) + len(it.RequestID) + len(it.Costs) + OpBytes
		if it.Hold != nil {
			n += holdBytes
		}
		if it.Inline {
			n += len(it.Policy)
		}
	}
	return n
}

// Receiver gets the final results of items.
type Receiver interface {
	// Receive is called with the sender's lock held, so it must not block or use the sender. set is nil
	// if the result has no limits. Neither set nor res is valid afterwards.
	Receive(it *Item, set *wire.SetInfo, res *wire.Result)
}

// Part holds one caller's items for one shard. They are sent in one batch, in order.
type Part struct {
	Items    []*Item // at least one
	Atomic   bool
	Trace    string // a traceparent, or ""
	Receiver Receiver
	Return   chan<- *Part // must have room for the part

	Failure // set when the part returns; it concerns the items without an answer

	sender *Sender
	batch  *batch // nil unless the sender holds the part
	bytes  int
	offset int // index of the first item in batch.body
}

// Failure says what became of items that have no answer.
type Failure struct {
	MaybeApplied bool         // the store may have applied them, or may still do so
	Rejection    *api.Problem // if not nil, another try would fail in the same way
	LastErr      error        // what went wrong in the last attempt; may be nil
	Reason       error        // why the sender has stopped retrying, if LastErr doesn't say; may be nil
}

// Withdraw makes the sender return the part at once, if it holds it. Items that were not sent
// yet never will be. start is when the caller began to wait, and cause is why it has stopped.
func (p *Part) Withdraw(start time.Time, cause error) {
	s := p.sender
	if s == nil {
		return
	}
	s.mu.Lock()
	b := p.batch
	if b == nil {
		s.mu.Unlock()
		return
	}
	b.detach(p, Failure{})
	b.remove(p)
	if len(b.parts) == 0 {
		s.abandon(b)
	}
	shardResponds := b.progress == refused
	s.mu.Unlock()
	if !shardResponds {
		s.Breaker.RecordFailure(start, cmp.Or(p.LastErr, cause))
	}
	p.Return <- p
}

// needsOwnBatch reports whether the part must not share a batch with other callers. Atomic items and inline
// limits can make the store refuse the whole batch.
func (p *Part) needsOwnBatch() bool {
	return p.Atomic || slices.ContainsFunc(p.Items, func(it *Item) bool { return it.Inline })
}
