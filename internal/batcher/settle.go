package batcher

import (
	"context"
	"time"

	"github.com/rlstore/rlstore/internal/membucket"
	"github.com/rlstore/rlstore/internal/util/backoff"
	"github.com/rlstore/rlstore/internal/wire"
)

// A soft bucket must know whether the store has charged a take that timed out. So the batch's number stays open, and once
// the shard is back, it gets a probe with that number. It answers with the saved reply. If there is none, the probe uses
// up the number, so that the batch never will be applied.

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

	until time.Time // later, that shard may have forgotten the session
}

// finish gives up on the outcome, unless that is known.
func (l *Lost) finish() {
	l.Numbers.Close(l.Session)
	l.Outcome.Finish(nil)
}

// Settle finishes the outcome of a batch in the background, and then closes its number.
func (s *Sender) Settle(l Lost) {
	l.until = time.Now().Add(retryUsageFor)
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

// settleLost settles one batch after another, so that the probes need no connections of their own.
func (s *Sender) settleLost() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for ; len(s.lost) > 0; s.lost = s.lost[1:] {
		l := s.lost[0]
		s.mu.Unlock()
		s.askAbout(l)
		l.finish()
		s.mu.Lock()
	}
}

func (s *Sender) askAbout(l Lost) {
	ctx, cancel := context.WithDeadline(s.senders.Tasks.Context(), l.until)
	defer cancel()
	for rounds := 0; rounds < maxSettleRounds && !l.Outcome.IsFinal() && ctx.Err() == nil; {
		if s.Breaker.Silence() > 0 { // its own probes will notice the end of the outage
			_ = backoff.Sleep(ctx, 20*time.Millisecond)
			continue
		}
		b := newProbe(l.Probe, l.Ops)
		b.state = maybeApplied
		b.outcome.Store(l.Outcome)
		s.encode(b, l.Session)
		_, _ = s.sendProbe(ctx, b)
		rounds++
	}
}

// noteDoubts sets [Item.Doubt] in a part that leaves a batch, if the batch may have been applied. s.mu is held.
func (s *Sender) noteDoubts(b *batch, p *part) {
	if b.state != maybeApplied || s.senders.IsSoftTake == nil {
		return
	}
	index := p.offset
	for _, item := range p.items {
		if !item.answered && s.senders.IsSoftTake(item) {
			b.outcome.CompareAndSwap(nil, new(membucket.Outcome))
			item.Doubt = membucket.Doubt{Outcome: b.outcome.Load(), Index: index}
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
func (s *Sender) settleDoubts(b *batch) {
	if outcome := b.outcome.Load(); outcome != nil {
		s.Settle(Lost{Outcome: outcome, Numbers: &s.numbers, Session: b.session, Ops: b.ops, Probe: probeOf(b.home.Slot)})
	}
}
