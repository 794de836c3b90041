package sender

import (
	"context"
	"slices"
	"strings"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/wire"
)

const (
	// maxItems limits the items in a batch that callers share.
	maxItems = 4096
	// MaxBatchBytes limits the [Size] of a shared batch. It leaves room for the limits, so that
	// the batch fits in one log entry.
	MaxBatchBytes = wire.MaxEntry / 4 * 3
)

// batch is a group of parts that are sent in one request, with one sequence number. Sender.mu guards its fields, and
// is held in all its methods.
type batch struct {
	atomic    bool // never changes
	exclusive bool // other callers can't add parts; never changes

	parts []*Part // those that have not been returned
	items int     // in parts
	bytes int     // of parts

	progress progress
	attempt  int                // identifies the attempt that may begin to send; see begin
	cancel   context.CancelFunc // stops the worker's retries
	lastErr  error
	stalled  bool // it has run into an error or lost its callers, so other batches need not wait for it

	session      wire.Session
	body         []byte // the encoded request
	encodedItems int    // in body; more than items if parts have left since
}

// progress says whether the store may have applied a batch.
//
//	from          event                                    to
//	queued        a worker takes the batch                 unsent
//	unsent        an attempt begins to send it             sent
//	sent          the store says that it did not apply it  unsent, or refused
//	sent          the attempt ends in any other way        unknown
//	unknown       the store replays a refusal              refused
type progress int

const (
	queued  progress = iota // callers can add parts
	unsent                  // the store has not applied it, and won't
	refused                 // like unsent, but the parts are about to be returned
	sent                    // the current attempt may have reached the store
	unknown                 // an earlier attempt may have been applied; only a reply can tell
)

func (b *batch) maybeApplied() bool { return b.progress == sent || b.progress == unknown }

// hasRoom reports whether p can be added.
func (b *batch) hasRoom(p *Part) bool {
	return !b.exclusive && b.items+len(p.Items) <= maxItems && b.bytes+p.bytes <= MaxBatchBytes
}

func (b *batch) add(p *Part) {
	p.batch = b
	b.parts = append(b.parts, p)
	b.items += len(p.Items)
	b.bytes += p.bytes
}

// detach prepares p for its return. It must also be removed from b.parts, and sent on its channel.
func (b *batch) detach(p *Part, f Failure) {
	f.MaybeApplied, f.LastErr = b.maybeApplied(), b.lastErr
	p.batch, p.Failure = nil, f
	b.items -= len(p.Items)
	b.bytes -= p.bytes
}

// remove removes a withdrawn part. If the batch is unsent, its caller is told that nothing was applied, and that
// must stay true. So the current attempt may no longer begin, and the next one omits the part.
func (b *batch) remove(p *Part) {
	b.parts = slices.DeleteFunc(b.parts, func(q *Part) bool { return q == p })
	if b.progress == unsent {
		b.attempt++
	}
}

// begin reports whether an attempt may send its first byte. If so, the batch counts as sent.
func (b *batch) begin(attempt int) bool {
	if attempt == b.attempt && b.progress == unsent {
		b.progress = sent
	}
	return attempt == b.attempt
}

// needsEncoding reports whether the body is missing or has withdrawn parts. A batch that may have been applied
// must not change, because the store would answer with the reply to the old one.
func (b *batch) needsEncoding() bool { return b.progress == unsent && b.items != b.encodedItems }

// encode encodes the request.
func (b *batch) encode(session wire.Session) {
	out := wire.Batch{Atomic: b.atomic, Session: session, Ops: make([]byte, 0, b.bytes)}
	indexes := map[string]int{} // into out.Policies; inline limits are JSON, so they never equal a name
	var last *Item              // the previous item with a policy
	policy := 0                 // index of its policy
	for _, p := range b.parts {
		p.offset = out.N
		for _, it := range p.Items {
			op := it.Op
			if !it.Kind.ActsOnHold() {
				if last == nil || last.Policy != it.Policy || last.Inline != it.Inline {
					policy = addPolicy(&out, it, indexes)
				}
				last, op.Policy = it, policy
			}
			out.Add(op)
		}
	}
	b.session, b.encodedItems = session, out.N
	b.body = wire.AppendBatch(make([]byte, 0, len(out.Ops)+64+32*len(out.Policies)), &out)
}

// addPolicy returns the index of an item's policy in the batch. It adds the policy if it is new.
func addPolicy(out *wire.Batch, it *Item, indexes map[string]int) int {
	if i, ok := indexes[it.Policy]; ok {
		return i
	}
	p := wire.PolicyRef{Name: it.Policy}
	if it.Inline {
		p = wire.PolicyRef{Inline: []byte(it.Policy)}
	}
	i := len(out.Policies)
	indexes[it.Policy] = i
	out.Policies = append(out.Policies, p)
	return i
}

// traces returns the traceparents of the sampled parts. If none is sampled, it returns an unsampled one,
// so that the node doesn't start its own trace.
func (b *batch) traces() (sampled []string) {
	last := ""
	for _, p := range b.parts {
		if p.Trace != "" && p.Trace != last {
			last = p.Trace
			isSampled := strings.ContainsAny(last[len(last)-1:], "13579bdf") // the lowest bit of the flags, in hex
			if isSampled && len(sampled) < api.MaxTraces {
				sampled = append(sampled, last)
			}
		}
	}
	if len(sampled) == 0 && last != "" {
		return []string{last}
	}
	return sampled
}
