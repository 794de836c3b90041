package limiter

import (
	"context"
	"crypto/rand"
	"encoding/binary"
	"sync"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/lease"
	"github.com/rlstore/rlstore/policy"
)

// localBuckets holds this node's leases and soft buckets. They serve callers without a session,
// for example those that use HTTP directly. The Go client has its own.
type localBuckets struct {
	*lease.Driver
	l *Limiter

	life context.Context // for work in the background
	end  context.CancelFunc

	mu       sync.Mutex                // guards the next field
	requests map[uint32]*leaseRequests // by shard
}

func newLocalBuckets(l *Limiter) *localBuckets {
	m := &localBuckets{l: l, requests: map[uint32]*leaseRequests{}}
	m.life, m.end = context.WithCancel(context.Background())
	m.Driver = lease.NewDriver(l.clock, lease.Config{
		Send: m.send, Random: randomBits, Instance: randomBits(), Derive: encodeState,
	})
	return m
}

// randomBits returns secure random bits. Anyone who could guess the id of a lease could end it.
func randomBits() uint64 {
	var b [8]byte
	rand.Read(b[:]) // never fails
	return binary.LittleEndian.Uint64(b[:])
}

// GiveBack returns all leases and charges the store for what soft buckets have spent. From
// then on, the log decides every take. If ctx ends first, the remaining leases expire. The
// limiter's goroutines end soon after.
func (l *Limiter) GiveBack(ctx context.Context) {
	l.memory.Close(ctx)
	l.memory.end()
}

// Abandon stops all work in the background at once, without returning anything. It is for a
// node that has failed.
func (l *Limiter) Abandon() {
	l.memory.end()
	l.memory.Close(l.memory.life)
}

// entry returns the entry of a key. It creates one if there is none, or returns nil if there
// are too many.
func (m *localBuckets) entry(now int64, set *policy.Set, key string) (e *lease.Entry, made bool) {
	e = m.Get(set.Policy, key)
	if e != nil && e.Mode() == set.Mode {
		return e, false
	}
	return m.Put(now, set.Policy, key, &set.SetInfo, nil), true
}

// spend decides takes from memory if their policies allow it. It waits for leases if it must.
// It also marks the takes that have a failure rule.
func (l *Limiter) spend(ctx context.Context, pl *plan) {
	var waiting []waiter
	now := l.now()
	for i, op := range pl.batch.All() {
		it := &pl.items[i]
		if !it.forShard() {
			continue
		}
		set := it.set
		it.hasRule = set.Unavailable != api.FailClosed
		it.fromMemory = spendable(set) && op.RequestID == "" && op.MaxWait == 0 && !op.Overdraw && op.Costs == ""
		if !it.fromMemory {
			continue
		}
		e, made := l.memory.entry(now, set, op.Key)
		if e == nil || made && set.Mode == api.Leased {
			it.fromMemory = false // a key's first take needs no lease; there may be no second one
			continue
		}
		out := e.Take(now, op.Cost)
		if out.Verdict == lease.Wait {
			waiting = append(waiting, waiter{it, e, op.Cost, out.Wait})
			continue
		}
		pl.recordSpent(it, out)
	}
	if len(waiting) > 0 {
		l.awaitLeases(ctx, pl, waiting)
	}
}

type waiter struct {
	it   *item
	e    *lease.Entry
	cost int64
	ask  *lease.Request
}

// awaitLeases decides takes that wait for leases. All leases have been requested already.
func (l *Limiter) awaitLeases(ctx context.Context, pl *plan, waiting []waiter) {
	timeout := l.ruleTimeout(ctx)
	in, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	for _, w := range waiting {
		b := l.breaker(w.it.shard)
		if b.IsOpen() {
			w.it.fromMemory = false
			continue
		}
		out, err := l.memory.Await(in, w.e, w.cost, w.ask)
		if err != nil && in.Err() != nil && ctx.Err() == nil && timeout >= minRuleTimeout {
			b.Failure(l.now())
		}
		pl.recordSpent(w.it, out)
	}
}

// recordSpent stores the decision of a take that is marked as local. Without a decision, its
// shard must decide.
func (pl *plan) recordSpent(it *item, out lease.Outcome) {
	switch out.Verdict {
	case lease.Allowed, lease.Denied:
		it.at = uint16(len(pl.spent))
		pl.spent = append(pl.spent, out)
	default:
		it.fromMemory = false
	}
}

// learn updates this node's leases and soft buckets from an answer of the store.
func (l *Limiter) learn(b *api.Batch, sets []*policy.Set, reply []byte) {
	r, now := decodeUnlessReplayed(reply), l.now()
	for op, res := range results(b, r) {
		if res.Status.Bare() || res.Duplicate || op.Kind.OnHold() {
			continue
		}
		info := &r.Sets[res.Set]
		if e := l.memory.Get(info.Policy, op.Key); e != nil {
			e.Learn(now, info, res)
		} else if sets[op.Policy].Unavailable == api.FailLocal {
			l.memory.Put(now, info.Policy, op.Key, info, res)
		}
	}
}
