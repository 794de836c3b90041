package oracle

import (
	"cmp"
	"slices"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/wire"
)

// This file models atomic batches. The rules are in fsm/decide/request.go.

// applyAtomic applies all takes of a batch, or none.
func (m *model) applyAtomic(ops []Op) []outcome {
	t := &trial{
		m: m, buckets: map[BucketName]*bucket{}, before: map[BucketName]*bucket{}, pools: map[string]*bucket{},
		spent: map[BucketName]int64{}, ids: map[string]bool{},
	}
	outcomes := make([]outcome, len(ops))
	var firstError api.Code
	retries, notOwned := 0, false
	for i := range ops {
		outcomes[i] = t.try(&ops[i])
		notOwned = notOwned || outcomes[i].code == api.NotLeader
		firstError = cmp.Or(firstError, outcomes[i].code)
		if outcomes[i].verdict == Repeated {
			retries++
		}
	}
	switch {
	case notOwned && retries > 0 && m.format >= 5:
		return failAll(len(ops), api.RequestIDReused)
	case notOwned:
		return failAll(len(ops), api.NotLeader)
	case firstError != "":
		for i := range outcomes {
			outcomes[i] = fail(cmp.Or(outcomes[i].code, firstError))
		}
	case 0 < retries && retries < len(ops):
		return failAll(len(ops), api.RequestIDReused)
	case t.denied:
		t.startBlocks()
		t.storeEdits()
		for i, d := range t.denials {
			d.answer.Limits[d.answer.binding].RetryAfterMS = t.longestWaitMS
			d.answer.bind(d.answer.binding)
			outcomes[i] = d
		}
	default:
		t.startBlocks()
		t.storeEdits()
		t.store()
	}
	return outcomes
}

// failAll returns the outcomes of n operations that fail with the same code.
func failAll(n int, code api.Code) []outcome { return slices.Repeat([]outcome{fail(code)}, n) }

// trial charges the takes of a batch to copies of their buckets, to find out whether all of them pass.
type trial struct {
	m       *model
	buckets map[BucketName]*bucket // with the charges so far
	before  map[BucketName]*bucket // without them
	order   []BucketName           // in order of first use
	pools   map[string]*bucket     // the bucket that was charged last, for each policy with a pool
	spent   map[BucketName]int64   // of buckets and pools
	ids     map[string]bool

	denied        bool
	longestWaitMS int64     // among the denied takes
	denials       []outcome // of each take if the batch is denied, but without that wait
	offenders     []offender
}

// offender is a take that blocks its key unless the batch fails.
type offender struct {
	op            *Op
	set           *LimitSet
	own, ifDenied outcome
}

func (t *trial) startBlocks() {
	for _, o := range t.offenders {
		nanos := t.m.startBlock(o.op, o.set)
		o.own.answer.addBlock(o.set, nanos, false)
		o.ifDenied.answer.addBlock(o.set, nanos, false)
		t.noteWait(o.own)
	}
}

// noteWait makes the batch wait for a take, if that is denied.
func (t *trial) noteWait(out outcome) {
	if out.verdict == Denied {
		t.denied, t.longestWaitMS = true, max(t.longestWaitMS, out.answer.RetryAfterMS)
	}
}

// try returns the outcome of an operation if all others pass.
func (t *trial) try(op *Op) outcome {
	switch code := t.m.validate(op); {
	case op.Kind != wire.Take:
		return fail(api.InvalidRequest)
	case code == api.NotLeader && t.m.format >= 4: // it may be a retry from before a fork
		first, reused := t.m.ids.recall(op, t.m.now, t.m.format)
		if first == nil {
			return fail(cmp.Or(reused, code))
		}
		return outcome{verdict: Repeated, first: first}
	case code != "":
		return fail(code)
	case op.RequestID != "" && t.ids[op.RequestID]:
		return fail(api.RequestIDReused)
	}
	t.ids[op.RequestID] = true
	if out, ok := t.m.recall(op); ok {
		return out
	}
	b := t.load(op)
	b.blockedFor = t.m.blockedFor(op, b.set)
	ifDenied := t.deny(op, b)
	t.denials = append(t.denials, ifDenied)
	out := t.take(op, b).from(b)
	if b.earnsBlock(op, out) {
		t.offenders = append(t.offenders, offender{op, b.set, out, ifDenied})
	} else if out.verdict != Failed {
		out.answer.addBlock(b.set, b.blockedFor, true)
		ifDenied.answer.addBlock(b.set, b.blockedFor, true)
	}
	t.noteWait(out)
	return out
}

// load returns the copy of an operation's bucket.
func (t *trial) load(op *Op) *bucket {
	name := t.m.bucketFor(op, t.buckets)
	if t.buckets[name] == nil {
		t.buckets[name], t.before[name] = t.m.load(name, op.Set), t.m.load(name, op.Set)
		t.order = append(t.order, name)
	}
	b := t.buckets[name]
	t.m.adopt(b, op.Set)
	t.m.adopt(t.before[name], op.Set)
	if last := t.pools[name.Policy]; last != nil {
		b.copyPoolLevels(last)
	}
	return b
}

// take is like [bucket.take], but it also charges a denied take, so that later ones wait for it.
func (t *trial) take(op *Op, b *bucket) outcome {
	cost := op.Price()
	switch tooHigh := t.exceedsBurst(b, op.Cost); {
	case b.set.Off:
		return b.allow()
	case b.set.permits && b.set.Action != wire.Deny:
		return fail(api.PermitRequired)
	case tooHigh && !b.set.shadow:
		return fail(api.CostExceedsBurst)
	case tooHigh && !b.neverAdmits(cost):
		return b.refuse(cost, op.maxWait)
	}
	out, charged := b.take(op)
	if out.verdict == Denied && b.set.Action != wire.Deny {
		wait, _ := b.longestWait(cost)
		b.charge(cost, wait)
		charged = true
	}
	if charged {
		t.spent[b.name] += op.Cost
		t.spent[b.name.Pool()] += op.Cost
		if b.set.Pool > 0 {
			t.pools[b.name.Policy] = b
		}
	}
	return out
}

// exceedsBurst reports whether a take of cost can never pass together with the earlier ones.
func (t *trial) exceedsBurst(b *bucket, cost int64) bool {
	for i, l := range b.set.Limits {
		spent := t.spent[b.name]
		if i >= b.set.keyLimits() {
			spent = t.spent[b.name.Pool()]
		}
		if l.Algorithm != wire.Concurrency && b.set.caps(&l) && spent+cost > l.Burst {
			return true
		}
	}
	return b.set.Pool > 0 && t.spent[b.name.Pool()]+cost > api.MaxCost // even if it has only shadow limits
}

// deny returns the outcome of a take in a denied batch. Its waits include the earlier takes, but the other values
// are from before the batch.
func (t *trial) deny(op *Op, b *bucket) outcome {
	a := b.describe(b.scarcest(), 0)
	switch {
	case op.Cost > b.set.minBurst: // waiting doesn't help
	case b.blockedFor > 0:
		a = b.deny(op.Price(), 0)
	default:
		a = b.deny(op.Price(), op.maxWait)
	}
	before := t.before[b.name]
	for i := range before.levels {
		a.Limits[i].Remaining = max(0, before.left(i))
		a.Limits[i].ResetAfterMS = millis(before.untilFresh(i))
	}
	return outcome{verdict: Denied, answer: a}.from(b)
}

func (t *trial) storeEdits() {
	for _, name := range t.order {
		t.m.storeEdit(t.before[name])
	}
}

// store stores the buckets and pools that were charged.
func (t *trial) store() {
	for name, b := range t.buckets {
		if t.spent[name] > 0 {
			t.m.storeWithoutPool(b)
		}
	}
	for _, b := range t.pools {
		t.m.storePool(b)
	}
}
