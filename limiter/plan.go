package limiter

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/lease"
	"github.com/rlstore/rlstore/policy"
)

// plan says for each operation of a batch who decides it.
type plan struct {
	batch *api.Batch
	sets  []*policy.Set // the limits of batch.Policies; nil if the name or the limits are invalid
	items []item        // one for each operation

	parts []*shardBatch   // for the shards
	whole bool            // parts[0] is the entire batch, in order
	spent []lease.Outcome // decisions from memory

	inPieces     bool // see Options
	onlyTakes    bool // all operations are takes
	needsRewrite bool // some keys have other limits than their policy (overrides or hot keys), or holds need other ids
}

// plans are reused. Without that, planning took about a quarter longer.
var plans = sync.Pool{New: func() any { return new(plan) }}

func newPlan(b *api.Batch) *plan {
	pl := plans.Get().(*plan)
	pl.batch, pl.items, pl.onlyTakes = b, slices.Grow(pl.items, b.N)[:b.N], true
	return pl
}

// free returns pl to the pool.
func (pl *plan) free() {
	clear(pl.items)
	*pl = plan{items: pl.items[:0]}
	plans.Put(pl)
}

// item is one operation of a plan. If none of problem, off and fromMemory is set, a shard decides.
type item struct {
	set        *policy.Set  // its limits; nil if it acts on a hold
	problem    *api.Problem // if it is invalid
	shard      uint32
	at         uint16 // index in plan.spent if fromMemory, else in plan.parts
	kind       api.Kind
	off        bool // it passes, because its policy is off
	fromMemory bool // this node decides it from memory
	hasRule    bool // the policy's failure rule decides if the shard can't
}

func (it *item) forShard() bool { return it.problem == nil && !it.off && !it.fromMemory }

// shardBatch is the part of a batch that one shard decides in one log entry.
type shardBatch struct {
	shard   uint32
	batch   *api.Batch
	sets    []*policy.Set
	hasRule bool // its operations are takes that have failure rules

	limits int  // bytes of its sets in a log entry
	full   bool // further operations go to another entry

	// The outcome, once known.
	reply []byte
	err   *api.Problem
}

// plan checks b, decides from memory what it can, and splits the rest by shard. If it
// returns an error, nothing was charged. mayDecide allows decisions from memory. It is
// false for batches from other nodes, and for the leases of this one.
func (l *Limiter) plan(ctx context.Context, b *api.Batch, mayDecide bool, o Options) (*plan, error) {
	pl := newPlan(b)
	pl.inPieces = o.InPieces && !pl.mustStayWhole()
	l.resolver.check(pl)
	if err := pl.checkAtomic(); err != nil {
		return nil, err
	}
	pl.allowUnenforced()
	if slices.ContainsFunc(pl.sets, mayDecideLocally) {
		l.leaseHotKeys(pl)
		// A peek or a refund in the same batch must see the takes before it, so the shard
		// decides all of them.
		if mayDecide && pl.onlyTakes && !pl.mustStayWhole() {
			l.spend(ctx, pl)
		}
	}
	return pl, pl.split(l.catalog.SlotMapVersion())
}

// checkAtomic returns an error if the batch is atomic and has an invalid operation.
func (pl *plan) checkAtomic() error {
	if !pl.batch.Atomic {
		return nil
	}
	for i := range pl.items {
		if bad := pl.items[i].problem; bad != nil {
			p := *bad
			p.Detail = fmt.Sprintf("request %d: %s", i, cmp.Or(p.Detail, p.Title))
			return &p
		}
	}
	return nil
}

// allowUnenforced lets takes pass if their policy is off. If the batch must stay whole, either all
// of it passes or all of it goes to its shard.
func (pl *plan) allowUnenforced() {
	off := func(it item) bool { return it.kind == api.Take && it.problem == nil && it.set.Enforcement == api.Off }
	if !slices.ContainsFunc(pl.sets, isOff) {
		return
	}
	if pl.mustStayWhole() && slices.ContainsFunc(pl.items, func(it item) bool { return !off(it) }) {
		return
	}
	for i := range pl.items {
		pl.items[i].off = off(pl.items[i])
	}
}

// leaseHotKeys replaces the limits of hot keys: they are the same, but in mode leased.
func (l *Limiter) leaseHotKeys(pl *plan) {
	if !slices.ContainsFunc(pl.sets, func(s *policy.Set) bool { return s != nil && isAuto(s) }) {
		return
	}
	for i, op := range pl.batch.All() {
		it := &pl.items[i]
		if it.forShard() && it.set != nil && isAuto(it.set) && (op.Kind == api.Lease || l.isHot(it.set, op.Key)) {
			it.set, pl.needsRewrite = it.set.Hot, true
		}
	}
}

// maxShardBatch is the size in bytes at which a part is full. The last operation can exceed it,
// but with its limits it has less than 8 KiB, so the part still fits in a log entry.
const maxShardBatch = api.MaxEntry - 8<<10

// limitsSize returns how many bytes a set needs in a log entry: its encoding, length and
// index.
func limitsSize(s *policy.Set) int { return len(s.Encoded) + 6 }

// split creates the parts for the shards. Each has only the limits that its operations
// need, and fits in one log entry. Most batches need a single part and stay as they are.
func (pl *plan) split(slotMap uint64) error {
	b := pl.batch
	pl.whole = pl.isUniform()
	if pl.whole {
		pl.parts = []*shardBatch{{shard: pl.items[0].shard, hasRule: pl.items[0].hasRule, batch: b, sets: pl.sets}}
		return nil
	}
	for i, op := range b.All() {
		it := &pl.items[i]
		if !it.forShard() {
			continue
		}
		n := slices.IndexFunc(pl.parts, func(part *shardBatch) bool { return part.shard == it.shard && part.hasRule == it.hasRule && !part.full })
		if n < 0 {
			n = len(pl.parts)
			pl.parts = append(pl.parts, &shardBatch{shard: it.shard, hasRule: it.hasRule, batch: &api.Batch{
				Atomic: b.Atomic, Session: b.Session, Caller: b.Caller, Ops: make([]byte, 0, len(b.Ops)/(n+1)+64),
			}})
		}
		it.at = uint16(n)
		part := pl.parts[n]
		if !op.Kind.OnHold() {
			ref := b.Policies[op.Policy]
			op.Policy = slices.Index(part.sets, it.set)
			if op.Policy < 0 {
				op.Policy = len(part.sets)
				part.sets, part.batch.Policies = append(part.sets, it.set), append(part.batch.Policies, ref)
				part.limits += limitsSize(it.set)
			}
		}
		if op.Kind.MakesHold() {
			op.Hold.ID = op.Hold.ID.WithSlot(slotOf(&op, it.set))
		}
		part.batch.Add(op)
		// With a failure rule, pieces that run out of time would pass unchecked.
		piece := pl.inPieces && !part.hasRule && part.batch.N == Piece
		part.full = piece || !pl.mustStayWhole() && len(part.batch.Ops)+part.limits >= maxShardBatch
	}
	if len(pl.parts) > 1 && pl.mustStayWhole() {
		p := pl.crossShard()
		p.SlotMapVersion = slotMap
		return p
	}
	pl.whole = len(pl.parts) == 1 && pl.parts[0].batch.N == b.N
	return nil
}

// mustStayWhole reports whether the batch must be in a single log entry.
func (pl *plan) mustStayWhole() bool { return pl.batch.Atomic || pl.batch.Session.Seq != 0 }

// isUniform reports whether the batch can be a single part as it is.
func (pl *plan) isUniform() bool {
	first := &pl.items[0]
	for i := range pl.items {
		if it := &pl.items[i]; !it.forShard() || it.shard != first.shard || it.hasRule != first.hasRule {
			return false
		}
	}
	if pl.needsRewrite || pl.inPieces || slices.Contains(pl.sets, nil) {
		return false
	}
	size := len(pl.batch.Ops) + 64 // for the entry's own fields
	for _, s := range pl.sets {
		size += limitsSize(s)
	}
	return size <= api.MaxEntry || pl.mustStayWhole()
}

// crossShard is the error of a batch that must stay whole but has keys in several shards. A
// session numbers its batches for each shard separately. If a batch went to a second
// shard, its number might already belong to another batch there.
func (pl *plan) crossShard() *api.Problem {
	what := "an atomic batch"
	if !pl.batch.Atomic {
		what = "a batch of a session"
	}
	first := func(part *shardBatch) string {
		for _, op := range part.batch.All() {
			return op.Subject()
		}
		return ""
	}
	a, b := pl.parts[0], pl.parts[1]
	return api.NewProblem(api.CrossShard,
		"%s must stay within one shard, but key %q lives in shard %d and key %q in shard %d; the same {tag} inside both keys puts them together, unless a policy has a pool",
		what, first(a), a.shard, first(b), b.shard)
}

// mayDecideLocally reports whether a policy needs more than a decision in the log.
func mayDecideLocally(s *policy.Set) bool {
	return s != nil && (s.Mode != api.Strict || s.Unavailable != api.FailClosed || isAuto(s))
}

// spendable reports whether this node may decide takes of the policy from memory.
func spendable(s *policy.Set) bool { return s.Mode != api.Strict && s.Enforcement == api.Enforce }

func isOff(s *policy.Set) bool  { return s != nil && s.Enforcement == api.Off }
func isSoft(s *policy.Set) bool { return s.Mode == api.Soft }

// isAuto reports whether the policy's keys can become hot.
func isAuto(s *policy.Set) bool { return s.Hot != nil }

// repeatable reports whether b can be sent again after an unknown outcome: either the shard
// recognises the retry, or a second time does no harm.
//
// Resets are not repeatable: a second one would also undo the takes after the first.
// Neither are leases: a shard recognises a lease only until it ends, and then a retry would
// create another one that nobody uses.
func repeatable(b *api.Batch) bool {
	if b.Session.Seq != 0 {
		return true
	}
	for _, op := range b.All() {
		if op.Kind != api.Peek && op.RequestID == "" && !op.Kind.OnHold() && (!op.Kind.MakesHold() || op.Kind == api.Lease) {
			return false
		}
	}
	return true
}
