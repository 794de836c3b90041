package delivery

import (
	"context"
	"sync"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/pipeline/batcher"
	"github.com/rlstore/rlstore/internal/pipeline/membucket"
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

func (s *sessions) of(part *Part) *batcher.Numbers {
	id := sessionID{part.Shard, uint32(part.Batch.CallerID % callerGroups)}
	numbers, ok := s.byID.Load(id)
	if !ok {
		numbers, _ = s.byID.LoadOrStore(id, &batcher.Numbers{Prefix: wire.NodeSession})
	}
	return numbers.(*batcher.Numbers)
}

func (part Part) withNumber(number wire.Session) *Part {
	batch := *part.Batch
	batch.Session, part.Batch = number, &batch
	return &part
}

// settle finds out what has become of a numbered part. It returns the part's reply, or [api.NotLeader] if the part was
// not applied, or else unknown.
func (s *Sender) settle(ctx context.Context, part *Part, unknown *api.Problem) ([]byte, *api.Problem) {
	reply, err := s.Send(ctx, s.probeFor(part), Options{Origin: FromSelf})
	switch {
	case err == ErrRerouted:
		return s.settle(ctx, part, unknown)
	case err != nil:
		return nil, unknown
	}
	switch verdictOf(reply) {
	case batcher.Replayed:
		return reply, nil
	case batcher.NoEffect:
		return nil, s.NotLeader(part.Shard)
	}
	return nil, unknown
}

// settleLater is like settle, for soft takes that have no time left. It closes the part's number once the shard is back.
func (s *Sender) settleLater(part *Part, numbers *batcher.Numbers, doubt *membucket.LostOp) {
	if doubt.Outcome == nil {
		doubt.Outcome = new(membucket.Outcome)
	}
	s.Settle(part.Shard, batcher.Lost{
		Outcome: doubt.Outcome, Numbers: numbers, Session: part.Batch.Session, Ops: part.Batch.N,
		Probe: s.ProbeOp(part.Shard),
	})
}

// finishOutcome tells the riders that have left a part how it has ended. outcome is nil if none has soft takes.
func finishOutcome(outcome *membucket.Outcome, encoded []byte, p *api.Problem) {
	switch {
	case outcome == nil:
	case p != nil && p.Outcome == api.NotApplied:
		outcome.Finish(&wire.Reply{})
	default:
		reply, _ := wire.DecodeReply(encoded) // nil if there is none
		outcome.Finish(reply)
	}
}

// probeFor returns a part with the same number and length, whose operations all fail. It goes to the same shard even
// after a split, because no other can have applied the part.
func (s *Sender) probeFor(part *Part) *Part {
	probe := &Part{
		Destination: part.Destination, SlotMapVersion: s.Routes.SlotMapVersion(),
		Batch: &wire.Batch{Session: part.Batch.Session, CallerID: part.Batch.CallerID},
	}
	op := s.ProbeOp(part.Shard)
	for range part.Batch.N {
		probe.Batch.Add(op)
	}
	return probe
}

// refusesSession reports whether a shard has rejected a batch without using up its number.
func refusesSession(reply []byte) bool {
	if !wire.BeginsWithError(reply) { // the usual case, which needs no decoding
		return false
	}
	verdict := verdictOf(reply)
	return verdict == batcher.NoRoom || verdict == batcher.Stale
}

func verdictOf(encoded []byte) batcher.Verdict {
	reply, err := wire.DecodeReply(encoded)
	if err != nil {
		return batcher.Unclassified
	}
	return batcher.VerdictOf(*reply)
}
