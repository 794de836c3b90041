package reads

import (
	"context"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/catalogfsm"
)

// expectation is what a replica must have to take part in a scan.
type expectation struct {
	Slots int    `json:"slots"` // a shard never gains slots, so their number identifies them
	Index uint64 `json:"index"` // at least; a child continues its parent's log
}

// check must pass both before and after a read, because a fork or a snapshot can come at any time.
func (r *Reader) check(s Shard, e expectation) error {
	stats := s.Machine.Stats()
	if stats.Slots != e.Slots || stats.Index < e.Index {
		return r.errNotCurrent(s)
	}
	return nil
}

// step is the next read of a scan.
type step struct {
	expectation
	From int    `json:"from"` // the progress so far
	Time uint64 `json:"time"` // the shard's cluster time when the scan began
}

// walk reads until the progress of all slots has reached end. read returns a shard's new progress, and is repeated if it
// fails. use runs once after each read that has succeeded.
func (sc *Scan) walk(ctx context.Context, end int, read func(shard uint32, st step) (int, error),
	use func(shard uint32) error) error {
	var done progress
	for slot := range uint16(api.Slots) {
		start := &sc.Shards[sc.view.Route(slot)-1]
		if start.isLeftOut() {
			continue
		}
		for done[slot] < end {
			var shard uint32
			err := sc.reader.retry(ctx, scanWait, func(view *catalogfsm.View) error {
				shard = view.Route(slot)
				expected := expectation{Slots: view.SlotCounts()[shard], Index: start.Index}
				next, err := read(shard, step{expectation: expected, From: done[slot], Time: start.Time})
				if err != nil {
					return err
				}
				done.set(view, shard, next)
				return nil
			})
			if err != nil {
				return err
			}
			if err := use(shard); err != nil {
				return err
			}
		}
	}
	return nil
}

// progress says how far a scan has read each slot.
type progress [api.Slots]int

// set records the progress of all slots that a shard has in view.
func (p *progress) set(view *catalogfsm.View, shard uint32, next int) {
	for _, owned := range view.SlotMap.Ranges {
		if owned.Shard != shard {
			continue
		}
		for slot := owned.From; slot <= owned.To; slot++ {
			p[slot] = next
		}
	}
}
