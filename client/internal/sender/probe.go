package sender

import (
	"cmp"
	"context"
	"time"

	"github.com/rlstore/rlstore/client/internal/directory"
	"github.com/rlstore/rlstore/client/internal/transport"
	"github.com/rlstore/rlstore/internal/wire"
)

// After a failure, the breaker probes the shard with a peek. The peek needs a key of the shard, and a policy
// that the client's token may use. So the sender remembers an item that the shard has answered, or else the first
// one that is submitted.

// probeTimeout leaves time to give up on a silent leader and find the new one, however short the callers'
// timeouts are.
const probeTimeout = 2*transport.AttemptTimeout + directory.RefreshTimeout

// probeWith makes probes peek at an item's bucket, if it has one. s.mu is held.
func (s *Sender) probeWith(it *Item) {
	if !it.Kind.ActsOnHold() {
		s.peek = Item{Policy: it.Policy, Inline: it.Inline, Op: wire.Op{Kind: wire.Peek, Key: it.Key}}
	}
}

// probe returns an error if the shard doesn't answer. If the sender has no way to ask it, probe returns nil, so
// that the next call tries.
func (s *Sender) probe() error {
	s.mu.Lock()
	peek := s.peek
	s.mu.Unlock()
	if peek.Key == "" {
		return nil
	}
	var result probeResult
	returned := make(chan *Part, 1)
	p := &Part{Items: []*Item{&peek}, Receiver: &result, Return: returned}
	start := time.Now()
	s.Submit(p)
	select {
	case <-returned:
	case <-time.After(probeTimeout):
		p.Withdraw(start, context.DeadlineExceeded)
		<-returned
		if !peek.Answered {
			return cmp.Or(p.LastErr, context.DeadlineExceeded)
		}
	}
	if !result.fromShard { // the key belongs to another shard, or the policy can't be used any more
		s.mu.Lock()
		s.peek = Item{}
		s.mu.Unlock()
	}
	return s.all.Tasks.Context().Err()
}

// probeResult implements [Receiver].
type probeResult struct{ fromShard bool }

func (r *probeResult) Receive(_ *Item, set *wire.SetInfo, _ *wire.Result) {
	r.fromShard = set != nil && set.Enforcement != wire.Off
}
