package decide

import (
	"cmp"
	"sync"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/accounting"
	"github.com/rlstore/rlstore/fsm/bucket"
	"github.com/rlstore/rlstore/internal/wire"
)

// StalePeek answers a peek from the shard as it is, and returns a reply with one result. limits is the caller's encoded
// set. It ignores op.Cost and reports the wait for one token.
//
// It writes to nothing in the shard, not even to buffers or caches, so several goroutines may call it at once.
func (d *Decider) StalePeek(op wire.Op, limits []byte) []byte {
	var res bucket.Result
	var sets [][]byte
	if problem := d.stalePeek(&bucket.Op{Op: op}, limits, &res); problem != nil {
		res.Result = ResultOf(problem)
	} else {
		sets = [][]byte{res.EncodeForReply(res.Variant())}
	}
	reply := wire.BeginReply(nil, 1, d.position(0))
	reply = wire.AppendResult(reply, &res.Result)
	return wire.FinishReply(reply, 0, sets)
}

// peekBuckets saves each stale peek an allocation of some kilobytes.
var peekBuckets = sync.Pool{New: func() any { return new(bucket.Bucket) }}

func (d *Decider) stalePeek(op *bucket.Op, limits []byte, res *bucket.Result) *api.Problem {
	e, err := d.Store.Sets.Decode(limits, d.Store.Format)
	switch {
	case err != nil:
		return bucket.Invalidf("%v", err)
	case op.Kind != wire.Peek:
		return bucket.Invalidf("a %s needs the log", op.Kind)
	}
	op.Locate(e)
	if problem := cmp.Or(d.checkOp(op), e.Set.Problem); problem != nil {
		return problem
	}
	b := peekBuckets.Get().(*bucket.Bucket)
	defer peekBuckets.Put(b)
	blockedFor, _ := d.chooseBucket(b, op, (*accounting.Accounts).View)
	if op.AfterMS > 0 {
		b.Advance(b.At.ShiftTo(b.At.Timestamp + uint64(op.AfterMS)*bucket.Millisecond))
	}
	beginResult(res, wire.StatusState, b)
	bucket.View{Bucket: b, Priority: op.Priority}.DescribePeek(op, res, 1)
	bucket.View{BlockedFor: blockedFor, PausedFor: d.Accounts.PausedFor(op, b.Set)}.DescribeObstacle(res, 0)
	if op.WantsUsed {
		d.Accounts.DescribeUsed(op, b, res)
	}
	if op.WantsHeld {
		res.Held = d.heldOf(b)
	}
	res.FitTo(op)
	return nil
}

// heldOf returns the tokens that reservations and leases hold of each limit of b.
func (d *Decider) heldOf(b *bucket.Bucket) []int64 {
	name := b.Set.NameOf(b.Key)
	open := d.Store.Holds.Of(name)
	if b.Set.Pooled {
		open = d.Store.Holds.All()
	}
	held := make([]int64, len(b.Set.Limits))
	for _, h := range open {
		if h.Kind == wire.Acquire || h.Uncharged || bucket.PolicyOf(h.Keyspace) != bucket.PolicyOf(name.Keyspace) {
			continue
		}
		for i := range held {
			if h.Bucket == name || i >= b.Set.KeyLimits {
				held[i] = min(held[i]+h.Price().ForLimit(b.Set, i), api.MaxCost)
			}
		}
	}
	return held
}
