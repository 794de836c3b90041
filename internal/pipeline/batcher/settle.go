package batcher

import (
	"context"
	"sync"
	"time"

	"github.com/rlstore/rlstore/internal/pipeline/membucket"
	"github.com/rlstore/rlstore/internal/util/backoff"
	"github.com/rlstore/rlstore/internal/wire"
)

// A soft bucket must know whether the cluster has charged a take that timed out. So the batch's number stays open, and
// once the shard is back, it gets a probe with that number. It answers with the saved reply. If there is none, the
// probe uses up the number, so that the batch never will be applied.

const (
	// maxLost bounds the batches of a shard that wait for their probe. The first timeout of an outage leaves a few in a
	// Go client, and in a node a few for each of its callers.
	maxLost = 8192
	// maxSettleRounds bounds the probes for one batch. Each begins when the shard seems to be back, and is retried.
	maxSettleRounds = 3
)

// Lost is a numbered batch whose reply has not arrived.
type Lost struct {
	Outcome *membucket.Outcome
	Numbers *Numbers
	Session wire.Session // is still open
	Ops     int
	Probe   wire.Op // fails in the shard that would have the saved reply

	until      time.Time // later, that shard may have forgotten the session
	isInFlight bool      // the batch still counts toward [Senders.MaxInFlight]
}

// finish gives up on the outcome, unless that is known.
func (l *Lost) finish() {
	l.Numbers.Close(l.Session)
	l.Outcome.Finish(nil)
}

// Settle finishes the outcome of a batch in the background, and then closes its number.
func (s *Sender) Settle(l Lost) {
	if l.until.IsZero() {
		l.until = time.Now().Add(retryUsageFor)
	}
	s.mu.Lock()
	isQueued := !l.Outcome.IsFinal() && len(s.lost) < maxLost
	if isQueued {
		s.lost = append(s.lost, l)
		if len(s.lost) == 1 {
			s.senders.Tasks.Go(s.settleLost)
		}
	}
	s.mu.Unlock()
	if !isQueued {
		l.finish()
	}
}

// settleLost settles the lost batches in groups, oldest first. A stall leaves dozens if batches overlap, and their keys
// can't wait a round trip for each.
func (s *Sender) settleLost() {
	ctx := s.senders.Tasks.Context()
	s.mu.Lock()
	defer s.mu.Unlock()
	for len(s.lost) > 0 {
		lost := s.lost
		s.mu.Unlock()
		group := lost[:1]
		if s.awaitShard(ctx, lost[0]) {
			group = lost[:min(len(lost), s.maxProbes())]
		}
		var probes sync.WaitGroup
		for _, l := range group {
			probes.Go(func() {
				s.askAbout(ctx, l)
				l.finish()
			})
		}
		probes.Wait()
		s.mu.Lock()
		s.lost = s.lost[len(group):]
	}
}

// maxProbes returns how many lost batches may be probed concurrently. Probes have the same bound as other batches, so
// that they don't spend their rounds waiting for a connection.
func (s *Sender) maxProbes() int { return min(s.senders.places(s.shard), maxOverlapping) }

// awaitShard waits for the end of an outage, which the breaker's own probes detect. It reports whether l can still be
// settled, and needs to be.
//
// A batch in flight waits only while the breaker is open, because the calls queued behind it keep timing out, and each
// restarts the silence. Other batches save their rounds, since cancellations can leave the breaker closed for long.
func (s *Sender) awaitShard(ctx context.Context, l Lost) bool {
	for !l.Outcome.IsFinal() && ctx.Err() == nil && time.Now().Before(l.until) {
		if s.Breaker.Silence() <= 0 || l.isInFlight && !s.Breaker.IsOpen() {
			return true
		}
		_ = backoff.Sleep(ctx, 20*time.Millisecond)
	}
	return false
}

func (s *Sender) askAbout(ctx context.Context, l Lost) {
	ctx, cancel := context.WithDeadline(ctx, l.until)
	defer cancel()
	for rounds := 0; rounds < maxSettleRounds && s.awaitShard(ctx, l); rounds++ {
		b := newProbe(l.Probe, l.Ops)
		b.state = maybeApplied
		b.outcome.Store(l.Outcome)
		s.encode(b, l.Session)
		_, _ = s.sendProbe(ctx, b)
	}
}

// useUpNumber waits for the shard, and probes it with a batch's number. It reports whether the shard has answered.
// A retry of the batch then only fetches the saved reply, so it can't charge or block keys whose callers have given up.
func (s *Sender) useUpNumber(ctx context.Context, b *batch, until time.Time) bool {
	l := Lost{Outcome: new(membucket.Outcome), Session: b.session, Ops: b.ops, Probe: probeOf(b.home.Slot)}
	l.until = until
	l.isInFlight = true
	s.askAbout(ctx, l)
	return l.Outcome.IsFinal()
}

// noteDoubts sets [Item.LostOp] in a part that leaves a batch, if the batch may have been applied. s.mu is held.
func (s *Sender) noteDoubts(b *batch, p *part) {
	if b.state != maybeApplied || s.senders.IsSoftTake == nil {
		return
	}
	index := p.offset
	for _, item := range p.items {
		if !item.answered && s.senders.IsSoftTake(item) {
			b.outcome.CompareAndSwap(nil, new(membucket.Outcome))
			item.LostOp = membucket.LostOp{Outcome: b.outcome.Load(), Index: index}
		}
		index += item.Len()
	}
}

// closeNumber lets the shard forget a batch's reply, unless [Sender.Settle] will ask for it. s.mu is held.
func (s *Sender) closeNumber(b *batch) {
	if b.outcome.Load() == nil {
		s.numbers.Close(b.session)
	}
}

// settleDoubts settles a batch that is no longer sent, if it has doubts.
func (s *Sender) settleDoubts(b *batch, sent time.Time) {
	if outcome := b.outcome.Load(); outcome != nil {
		l := Lost{Outcome: outcome, Numbers: &s.numbers, Session: b.session, Ops: b.ops, Probe: probeOf(b.home.Slot)}
		l.until = sent.Add(retryUsageFor)
		s.Settle(l)
	}
}
