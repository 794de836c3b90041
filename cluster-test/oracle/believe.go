package oracle

import (
	"slices"
	"strings"

	"github.com/rlstore/rlstore/internal/wire"
)

// This file follows the policies with keep or credits. The model believes their numbers, because a copy
// of the accounting code would only repeat its mistakes. It still checks retries, and how each hold ends. For that, it
// keeps their buckets and holds, but the levels mean nothing.

// hasAccounts reports whether a limit has keep or credits, or has inherited a meter.
func (s *LimitSet) hasAccounts() bool {
	return len(s.Meters) > 0 || slices.ContainsFunc(s.Limits, func(l Limit) bool { return l.keep > 0 || l.Credits })
}

// believes reports whether the model lacks the levels of a policy. The name can be that of a bucket's policy.
func (m *model) believes(policy string) bool {
	return m.hasAccounts[strings.TrimSuffix(policy, poolSuffix)]
}

// noteAccounts notes the policies of a request that have accounts, and reports whether the model must believe its results.
// It then no longer knows the other policies of the request either.
func (m *model) noteAccounts(request []Op) (believed bool) {
	for _, op := range request {
		mayLackTurn := op.maxWait != 0 && op.Set.hasTurns && m.mayLackRoom(0)
		if op.Set.hasAccounts() || op.Receipt != "" || mayLackTurn {
			m.hasAccounts[op.Set.Policy] = true
		}
		believed = believed || m.believes(op.Set.Policy)
	}
	for _, op := range request {
		if believed && op.Set != noLimits {
			m.hasAccounts[op.Set.Policy] = true
		}
	}
	return believed
}

// noteLongWindows makes the model believe a policy from format 6 on, once a sliding window may have to merge its takes.
func (m *model) noteLongWindows(b *bucket) {
	if slices.ContainsFunc(b.levels, func(v *level) bool { return len(v.takes) >= 128 }) {
		m.hasAccounts[b.set.Policy] = true
	}
}

// believeAll returns the outcomes of a request's operations, which have these results.
func (m *model) believeAll(request []Op, results []result) (outcomes []outcome) {
	for i := range request {
		outcomes = append(outcomes, m.believe(&request[i], results[i]))
	}
	return outcomes
}

// decidedAs has the verdict for each kind of operation that can't be denied.
var decidedAs = map[wire.Kind]Verdict{
	wire.Peek: Peeked, wire.Refund: Refunded, wire.Reset: WasReset, wire.Unblock: Unblocked, wire.Sync: Synced,
	wire.SetUsed: Imported, wire.AddCredits: Credited, wire.VoidCredits: Credited,
}

func (m *model) believe(op *Op, r result) outcome {
	if r.status == wire.StatusError {
		return fail(r.code)
	}
	if first, code := m.ids.recall(op, m.now, m.format); first != nil {
		return outcome{verdict: Repeated, first: first}
	} else if code != "" {
		return fail(code)
	}
	if code := m.validate(op); code != "" {
		return fail(code)
	}
	verdict, isCertain := decidedAs[op.Kind]
	out := outcome{verdict: verdict, answer: new(*r.answer), used: r.used, believed: true}
	switch {
	case op.Kind == wire.Reset:
		m.reset(op)
		return out
	case op.Kind == wire.Sync && r.status == wire.StatusReset:
		out.verdict = Recorded
		return out
	case op.Grant != nil && r.answer.Duplicate:
		out.verdict = HoldRetried
		return out
	case op.Grant != nil, op.Kind == wire.Unblock:
		return out
	case op.Kind == wire.Lease:
		m.freeLeaseID(op.Hold)
	}

	name := op.name()
	if r.answer.Overflowed() {
		name = op.Set.overflowBucket(overflowNumber(op.Key))
	}
	b := m.load(name, op.Set)
	if r.answer.Revision == op.Set.Revision {
		b.convert(op.Set)
	}
	switch {
	case isCertain:
	case !r.answer.Allowed:
		out.verdict = Denied
	case op.Kind.MakesHold() && m.knownHold(op.holdID()) != nil:
		out.verdict = HoldRetried
	case op.Kind.MakesHold():
		out.verdict = Allowed
		m.believeHold(op, b, r.answer)
	default:
		out.verdict = Allowed
	}
	isFree := op.Set.Action == wire.Deny && !op.Set.hasAccounts() // even in shadow mode, or with overdraw
	takes := (out.verdict == Allowed || op.Overdraw) && !isFree
	charges := takes || out.verdict == Imported || op.Kind == wire.Sync && op.Cost > 0
	if charges && !b.set.Off {
		m.store(b)
	} else {
		m.storeEdit(b)
	}
	return out.from(b)
}

// believeHold adds the hold that the machine has made.
func (m *model) believeHold(op *Op, b *bucket, a *Answer) {
	h := newHold(op, b)
	if op.Kind == wire.Lease {
		h = newLease(op, b)
		h.cost = a.Granted
	}
	h.uncharged = b.set.Off || !a.WithinLimits()
	m.holds.add(h)
}

// believeEnding returns the outcome of an operation on a hold, with the machine's numbers if the model lacks them.
func (m *model) believeEnding(op *Op, r result) outcome {
	h := m.knownHold(op.Hold)
	if all := m.holdsOf(op.Hold); len(all) > 0 {
		h = all[0]
	}
	out := m.apply(op)
	if h != nil && m.believes(h.bucket.Policy) && out.answer != nil && r.answer != nil {
		out.answer.Committed, out.answer.Given, out.answer.Charged = r.answer.Committed, r.answer.Given, r.answer.Charged
		out.believed = true
	}
	return out
}
