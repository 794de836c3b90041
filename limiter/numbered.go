package limiter

import (
	"context"
	"sync"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/batcher"
	"github.com/rlstore/rlstore/internal/wire"
)

// If a leader fails, the parts on their way to it have an unknown outcome, and most callers send no request id that would
// make a retry safe. So the node numbers such parts, as the Go client numbers its batches, and asks the next leader:
// it sends a probe with the same number. If the part was applied, the shard answers with its saved reply. If not, the
// probe uses up the number, so that the part never will be. See docs/decisions/0039.

// callerGroups bounds the sessions of a node in each shard. A session counts against the memory of the first caller
// that uses it, so callers share one only by chance.
const callerGroups = 1024

// sessions holds the numbers of this node's parts.
type sessions struct{ byID sync.Map } // sessionID to *batcher.Numbers

type sessionID struct{ shard, callerGroup uint32 }

func (s *sessions) of(part *batchPart) *batcher.Numbers {
	id := sessionID{part.shard, uint32(part.batch.CallerID % callerGroups)}
	numbers, ok := s.byID.Load(id)
	if !ok {
		numbers, _ = s.byID.LoadOrStore(id, &batcher.Numbers{Prefix: wire.NodeSession})
	}
	return numbers.(*batcher.Numbers)
}

// sendNumbered is [Limiter.sendOnce] for the parts of this node's callers. If a part can't be repeated, its outcome is
// unknown only if the shard can't be asked in time.
func (l *Limiter) sendNumbered(ctx context.Context, part *batchPart, opts Options) ([]byte, *api.Problem) {
	if isRepeatable(part.batch) {
		return l.sendOnce(ctx, part, opts)
	}
	numbers, batch, numbered := l.sessions.of(part), *part.batch, *part
	batch.Session, numbered.batch = numbers.Next(), &batch
	defer numbers.Close(batch.Session)

	reply, p := l.sendOnce(ctx, &numbered, opts)
	switch {
	case p == nil && refusesSession(reply): // the caller has used up its memory, but its takes need none
		return l.sendOnce(ctx, part, opts)
	case p == nil:
	case p.Code == api.CrossShard && !batch.Atomic: // the leader knows of a split or a pool before this node does
		return nil, l.notLeader(part.shard)
	case p.Code == api.OutcomeUnknown && p.Retryable && ctx.Err() == nil:
		reply, p = l.settle(ctx, &numbered, p)
	}
	if p != nil {
		return nil, p
	}
	wire.UnmarkReplayed(reply) // the callers see it for the first time
	return reply, nil
}

// settle finds out what has become of a numbered part. It returns the part's reply, or [api.NotLeader] if the part was
// not applied, or else unknown.
func (l *Limiter) settle(ctx context.Context, part *batchPart, unknown *api.Problem) ([]byte, *api.Problem) {
	reply, err := l.sendWithRetries(ctx, l.probeFor(part), Options{origin: fromSelf})
	switch {
	case err == errRerouted:
		return l.settle(ctx, part, unknown)
	case err != nil, refusesSession(reply):
		return nil, unknown
	case commonError(reply) != "": // it is the reply to a probe, or to a part that has changed nothing
		return nil, l.notLeader(part.shard)
	case !wire.IsReplayed(reply):
		return nil, unknown
	}
	return reply, nil
}

// probeFor returns a part with the same number and length, whose operations all fail. It goes to the same shard even
// after a split, because no other can have applied the part.
func (l *Limiter) probeFor(part *batchPart) *batchPart {
	probe := &batchPart{
		destination: part.destination, slotMapVersion: l.catalog.SlotMapVersion(),
		batch: &wire.Batch{Session: part.batch.Session, CallerID: part.batch.CallerID},
	}
	op := batcher.ProbeOp(loopback{l}, part.shard)
	for range part.batch.N {
		probe.batch.Add(op)
	}
	return probe
}

// refusesSession reports whether a shard has refused a batch without using up its number.
func refusesSession(reply []byte) bool {
	code := commonError(reply)
	return !wire.IsReplayed(reply) && (code == api.TooManyRequests || code == api.SessionStale)
}

// commonError returns the code of the first result if all results are errors, or else "".
func commonError(reply []byte) (first api.Code) {
	if !wire.BeginsWithError(reply) { // the usual case, which needs no decoding
		return ""
	}
	r, err := wire.DecodeReply(reply)
	if err != nil {
		return ""
	}
	var res wire.Result
	for i := range r.N {
		if _, err := r.Next(&res); err != nil || res.Status != wire.StatusError {
			return ""
		}
		if i == 0 {
			first = res.Code
		}
	}
	return first
}
