package limiter

import (
	"context"
	"sync"
	"sync/atomic"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/lease"
	"github.com/rlstore/rlstore/internal/policy"
)

// memoryBuckets holds this node's leases and soft buckets. They serve callers without a session,
// for example those that use HTTP directly. The Go client has its own.
type memoryBuckets struct {
	*lease.Driver
	limiter    *Limiter
	afterDrain atomic.Pointer[lease.Driver] // holds the buckets of the local rule once Driver is closed

	mu     sync.Mutex             // guards queues
	queues map[uint32]*leaseQueue // by shard
}

func newMemoryBuckets(l *Limiter) *memoryBuckets {
	mb := &memoryBuckets{limiter: l, queues: map[uint32]*leaseQueue{}}
	mb.Driver = lease.NewDriver(l.clock, mb.send, encodeState)
	return mb
}

// StopLeasing returns all leases and reports to the store what soft buckets have spent. From then on,
// all policies are strict. If ctx ends first, the remaining leases expire.
func (l *Limiter) StopLeasing(ctx context.Context) {
	l.memory.afterDrain.CompareAndSwap(nil, lease.NewDriver(l.clock, nil, encodeState))
	l.memory.Close(ctx)
}

// localBuckets returns the driver that holds the buckets of the local rule, and the limits to pass to it.
func (mb *memoryBuckets) localBuckets(set *api.SetInfo) (*lease.Driver, *api.SetInfo) {
	d := mb.afterDrain.Load()
	if d == nil {
		return mb.Driver, set
	}
	strict := *set
	strict.Mode = api.Strict // so that d never sends a request
	return d, &strict
}

// entry returns a key's entry, creating it if necessary. It may return nil; see [lease.Table.Put].
func (mb *memoryBuckets) entry(now int64, set *policy.Set, key string) (e *lease.Entry, created bool) {
	e = mb.Get(set.Policy, key)
	if e != nil && e.Mode() == set.Mode {
		return e, false
	}
	return mb.Put(now, set.Policy, key, &set.SetInfo, nil), true
}

// decideFromMemory decides takes from memory if their policies allow it, waiting for leases if necessary.
func (l *Limiter) decideFromMemory(ctx context.Context, pl *plan) {
	var waiting []waiter
	now := l.now()
	for i, op := range pl.batch.All() {
		it := &pl.items[i]
		if !it.forShard() {
			continue
		}
		set := it.set
		plain := op.RequestID == "" && op.MaxWait == 0 && !op.Overdraw && op.Costs == ""
		it.fromMemory = plain && set.Mode != api.Strict && set.Enforcement == api.Enforce
		if !it.fromMemory {
			continue
		}
		e, created := l.memory.entry(now, set, op.Key)
		if e == nil || created && set.Mode == api.Leased {
			it.fromMemory = false // a key's first take needs no lease; there may be no second one
			continue
		}
		out := e.Take(now, op.Cost)
		if out.Verdict == lease.Wait {
			waiting = append(waiting, waiter{it, e, op.Cost, out.Wait})
			continue
		}
		pl.setDecision(it, out)
	}
	if len(waiting) > 0 {
		l.awaitLeases(ctx, pl, waiting)
	}
}

// waiter is a take that waits for a lease.
type waiter struct {
	item    *item
	entry   *lease.Entry
	cost    int64
	request *lease.Request
}

// awaitLeases decides takes that wait for leases. All leases have been requested already.
func (l *Limiter) awaitLeases(ctx context.Context, pl *plan, waiting []waiter) {
	timeout := ruleTimeoutWithin(ctx)
	waitCtx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	for _, w := range waiting {
		if l.outage(w.item.shard).isOngoing() {
			w.item.fromMemory = false
			continue
		}
		out, err := l.memory.Await(waitCtx, w.entry, w.cost, w.request)
		shardTimedOut := err != nil && waitCtx.Err() != nil && ctx.Err() == nil
		if shardTimedOut && timeout >= minRuleTimeout {
			l.beginOutage(w.item.shard, err)
		}
		pl.setDecision(w.item, out)
	}
}

// setDecision stores a decision made from memory. If it is neither allowed nor denied, the take goes to its shard.
func (pl *plan) setDecision(it *item, out lease.Decision) {
	switch out.Verdict {
	case lease.Allowed, lease.Denied:
		it.decision = uint16(len(pl.memoryDecisions))
		pl.memoryDecisions = append(pl.memoryDecisions, out)
	default:
		it.fromMemory = false
	}
}

// learn updates this node's leases and soft buckets from a shard's reply.
func (l *Limiter) learn(b *api.Batch, sets []*policy.Set, reply []byte) {
	r, now := decodeUnlessReplayed(reply), l.now()
	for op, res := range results(b, r) {
		if res.Status.Bare() || res.Duplicate || op.Kind.OnHold() {
			continue
		}
		buckets, info := l.memory.localBuckets(&r.Sets[res.Set])
		if e := buckets.Get(info.Policy, op.Key); e != nil {
			e.Learn(now, info, res)
		} else if sets[op.Policy].Unavailable == api.FailLocal {
			buckets.Put(now, info.Policy, op.Key, info, res)
		}
	}
}

// forgetDenials lets takes use the tokens that a plan's refunds and resets have freed.
func (l *Limiter) forgetDenials(pl *plan) {
	if pl.onlyTakes {
		return
	}
	for i, op := range pl.batch.All() {
		if it := &pl.items[i]; it.forShard() && (op.Kind == api.Refund || op.Kind == api.Reset) {
			if e := l.memory.Get(it.set.Policy, op.Key); e != nil {
				e.ForgetDenial()
			}
		}
	}
}
