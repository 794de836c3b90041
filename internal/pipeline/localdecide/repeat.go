package localdecide

import (
	"slices"
	"strings"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/pipeline/membucket"
	"github.com/rlstore/rlstore/internal/pipeline/multibudget"
	"github.com/rlstore/rlstore/internal/wire"
)

// Repeater is [Denials] for the operations of a node or the Go client.
type Repeater struct {
	Clock membucket.Clock
	Denials[clusterDenial]
}

type clusterDenial struct {
	multibudget.Result
	limits *wire.LimitSet // see [Budget.limits]; a node notices an edit by it
}

// isPlainTake reports whether op is a take that only a shortage of tokens can deny, and whose denial changes nothing.
func isPlainTake(op *wire.Op) bool {
	hasOwnID := op.RequestID != "" && !strings.HasPrefix(op.RequestID, api.DisposableID)
	hasOptions := op.HasAlso() || op.Costs != "" || op.Priority || op.MaxWaitMS != 0 || op.Overdraw || op.Hold != nil
	return op.Kind == wire.Take && !hasOwnID && !hasOptions
}

// BeforeCluster repeats a denial for an operation on b, and reports whether it has.
func (r *Repeater) BeforeCluster(b *Budget, op *wire.Op, res *multibudget.Result) (isRepeated bool) {
	if !r.IsUsed() {
		return false
	}
	now := r.Clock.Now()
	if op.Kind.Traits().GivesTokens {
		r.Forget(b.Policy, b.Key, now)
	}
	if !isPlainTake(op) {
		return false
	}
	isValid := func(d *clusterDenial) bool { return d.limits == b.limits() }
	d, _, ok := r.Repeat(Take{b.Policy, b.Key, op.Cost}, now, isValid)
	if !ok {
		return false
	}
	*res = d.Answer.Result
	res.RememberMS = uint16(max(1, (d.Until() - now).Milliseconds())) // so that no further process adds its own time
	res.Limits = slices.Clone(res.Limits)
	ageUS := uint64((now - d.Received).Microseconds())
	for i := range res.Limits {
		l := &res.Limits[i]
		l.RetryAfterUS, l.ResetAfterUS = l.RetryAfterUS-min(l.RetryAfterUS, ageUS), l.ResetAfterUS-min(l.ResetAfterUS, ageUS)
	}
	return true
}

// AfterCluster learns from the cluster's answer to an operation on b, which took some time. It retains none of its
// memory.
func (r *Repeater) AfterCluster(b *Budget, op *wire.Op, res *multibudget.Result, took time.Duration) {
	if r.IsUsed() && op.Kind.Traits().GivesTokens { // a denial may have overtaken it
		r.Forget(b.Policy, b.Key, r.Clock.Now())
	}
	if res.RememberMS == 0 || res.Status != wire.StatusDenied || res.Duplicate || !isPlainTake(op) {
		return
	}
	if source := res.Set.Source; source != wire.FromStore && source != wire.FromOverflow {
		return
	}
	kept := multibudget.Result{Result: res.Result, Set: res.Set.Clone()}
	kept.Set.Source = wire.FromRemembered
	kept.Limits, kept.Receipt = slices.Clone(res.Limits), wire.Receipt(strings.Clone(string(res.Receipt)))
	now, waitUS := r.Clock.Now(), res.Limits[res.BindingIndex].RetryAfterUS
	r.Add(Take{b.Policy, b.Key, op.Cost}, Denial[clusterDenial]{
		Answer: clusterDenial{kept, b.limits()}, Sent: now - took, Received: now,
		Wait:        wire.FromMicros(max(waitUS, 1) - 1), // the cluster rounds the wait up
		RememberFor: time.Duration(res.RememberMS) * time.Millisecond,
	})
}
