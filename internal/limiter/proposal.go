package limiter

import (
	"sync/atomic"

	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/wire"
)

// Proposal is a batch that waits for a log entry of one shard.
//
// The log calls Claim right before it puts the batch into an entry or refuses it. If Claim returns true, the
// log must call Done once.
type Proposal struct {
	batch *wire.Batch
	sets  []*policy.Set
	taken atomic.Bool // by Claim or withdraw, whichever came first

	// Done sets these before it signals.
	reply []byte
	err   error

	signal chan struct{} // capacity 1, so Done never blocks
}

func newProposal(b *wire.Batch, sets []*policy.Set) *Proposal {
	return &Proposal{batch: b, sets: sets, signal: make(chan struct{}, 1)}
}

// Batch returns the operations; their Policy fields are indexes into Sets.
func (p *Proposal) Batch() *wire.Batch { return p.batch }

// Sets returns the limits, one set for each of Batch().Policies.
func (p *Proposal) Sets() []*policy.Set { return p.sets }

// Claim reports whether the log may put the batch into an entry. If it returns false, the
// caller has given up.
func (p *Proposal) Claim() bool { return !p.taken.Swap(true) }

// Done delivers the answer.
func (p *Proposal) Done(reply []byte, err error) {
	p.reply, p.err = reply, err
	p.signal <- struct{}{}
}

// withdraw takes the proposal back. If it returns false, the log has claimed it, and the
// operations may be applied.
func (p *Proposal) withdraw() bool { return !p.taken.Swap(true) }
