package limiter

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/wire"
)

// Leader is what this node knows about a shard's leader. Its fields must match those of group.Leader.
type Leader struct {
	MemberID string
	HTTP     string // base URL of its API; may be empty
	Local    bool   // this node leads the shard and accepts operations
	Known    bool   // if false, the fields above are empty

	// LeaderlessFor is how long the shard has had no leader, as far as this node knows.
	LeaderlessFor time.Duration
	// Next ends when this node learns that a new leader is serving. If it is nil, there never will be one.
	Next context.Context
}

// Shards sends operations to the shards. It is safe for concurrent use. Its errors are problems.
// Their outcome is unknown unless it is certain that nothing was applied.
type Shards interface {
	// Leader returns what this node knows about a shard's leader. It doesn't block.
	Leader(shard uint32) Leader
	// Submit queues p for the next log entry of shard and returns at once. [Proposal.Done]
	// delivers the reply, or [api.NotLeader] if this node doesn't lead the shard.
	Submit(shard uint32, p *Proposal)
	// Forward sends an encoded batch to another node, which calls [Limiter.DoForwarded], and
	// returns the answer. If ctx ends, the outcome is unknown.
	Forward(ctx context.Context, memberID string, shard uint32, batch []byte) (reply []byte, err error)
	// QueueLength returns how many operations are waiting for a shard's next log entry. In auto mode, keys become
	// hot while that queue is long.
	QueueLength(shard uint32) int
	// StalePeek answers one peek from a replica, this node's if possible. age is the time since it last heard from
	// the shard's leader. The answer may not include takes made since then.
	StalePeek(ctx context.Context, shard uint32, op wire.Op, set *policy.Set) (reply []byte, age time.Duration, err error)
}

// Proposal is a batch that waits for a log entry of one shard.
//
// The log calls Claim right before it puts the batch into an entry or refuses it. If Claim returns true, the
// log must call Done once.
type Proposal struct {
	batch   *wire.Batch
	sets    []*policy.Set
	version uint64
	claimed atomic.Bool // by the log, or by a caller that gives up

	// Done sets these before it signals.
	reply []byte
	err   error

	done chan struct{} // capacity 1, so Done never blocks
}

func newProposal(part *batchPart) *Proposal {
	return &Proposal{batch: part.batch, sets: part.sets, version: part.slotMapVersion, done: make(chan struct{}, 1)}
}

// Batch returns the operations; their PolicyIndex fields are indexes into Sets.
func (p *Proposal) Batch() *wire.Batch { return p.batch }

// Sets returns the limits, one set for each of Batch().Policies.
func (p *Proposal) Sets() []*policy.Set { return p.sets }

// SlotMapVersion returns the version of the slot map by which the shard was chosen.
func (p *Proposal) SlotMapVersion() uint64 { return p.version }

// Claim reports whether the log may put the batch into an entry. If it returns false, the
// caller has given up.
func (p *Proposal) Claim() bool { return !p.claimed.Swap(true) }

// Done delivers the answer.
func (p *Proposal) Done(reply []byte, err error) {
	p.reply, p.err = reply, err
	p.done <- struct{}{}
}

// await returns the answer. If ctx ends before the proposal is claimed, await takes it back.
func (p *Proposal) await(ctx context.Context, shard uint32) ([]byte, *api.Problem) {
	select {
	case <-p.done:
	case <-ctx.Done():
		if problem := p.giveUp(shard, context.Cause(ctx) == errNewLeader); problem != nil {
			return nil, problem
		}
	}
	if p.err != nil {
		return nil, problemFromShard(p.err)
	}
	return p.reply, nil
}

// giveUp returns the problem of a proposal whose caller stops waiting, or nil if the answer came at the last moment.
func (p *Proposal) giveUp(shard uint32, hasNewLeader bool) *api.Problem {
	wasQueued := p.Claim()
	switch {
	case wasQueued && hasNewLeader:
		return api.NewProblem(api.NotLeader, "shard %d has a new leader", shard)
	case wasQueued:
		return tryLater(api.Overloaded, "the deadline passed while the batch was waiting for shard %d", shard)
	case len(p.done) > 0:
		<-p.done
		return nil
	case hasNewLeader:
		return api.NewProblem(api.OutcomeUnknown, "shard %d got a new leader while it was committing the batch", shard)
	}
	return api.NewProblem(api.OutcomeUnknown, "the deadline passed while shard %d was committing the batch", shard)
}

// NotLeaderForKey returns the error for a key whose shard this node doesn't lead. Unlike a result in a reply, it
// includes the leader's address.
func (l *Limiter) NotLeaderForKey(policy, key string) *api.Problem {
	return l.notLeader(l.catalog.Route(l.slotOf(policy, key)))
}

func (l *Limiter) slotOf(policy, key string) uint16 {
	if s, ok := l.catalog.LimitSet(policy); ok {
		return s.Slot(key)
	}
	return api.Slot(key)
}

func (l *Limiter) notLeader(shard uint32) *api.Problem {
	leader := l.shards.Leader(shard)
	p := api.NewProblem(api.NotLeader, "this node does not lead shard %d and does not know who does", shard)
	if leader.Known {
		p = api.NewProblem(api.NotLeader, "another node leads shard %d", shard)
		p.Leader = leader.HTTP
	}
	p.Shard, p.SlotMapVersion = &shard, l.catalog.SlotMapVersion()
	return p
}
