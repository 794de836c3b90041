package membucket

import (
	"context"
	"slices"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/wire"
)

// Request asks the cluster to apply operations on one key: in this order, in one batch.
// Retry it only within a session, which makes sure that it is applied once.
//
// The caller passes each answer to SetResult, and then calls Finish once, even if some operations
// got no answer.
type Request struct {
	Policy string
	Ops    []wire.Op
	Final  bool // the key's entry has retired; if this request fails, there may be no later one

	entry     *entry
	createdAt instant
	reports   []endedLease // what the first operations report
	syncs     []spending   // or what they charge
	done      chan struct{}
	overdue   chan struct{} // closed when a sync is; nil unless a take waits for that

	// If it requests a lease.
	cost            int64 // of the take that caused it
	availableBefore int64 // tokens in the cluster, according to its previous answer

	// The answers.
	answered []bool       // per operation: the cluster applied it, or rejected it permanently
	state    *BucketState // from the answer to the lease or the last sync
	granted  int64        // tokens of the new lease
	receipts *receipts    // for the takes from that lease
	unknown  []endedLease // reported leases that the cluster doesn't have, and whose tokens are usage
	restore  *uint64      // see [wire.Windows]; nil if no answer has said
	rejected bool         // the cluster rejected the lease or a sync permanently

	unauthorized bool // it was rejected because of the access token, so a later request may succeed
	notApplied   bool // the operations without an answer were certainly not applied
}

// newRequest puts a request into the outbox. The caller adds the operations. e.mu is held.
func (e *entry) newRequest(now instant) *Request {
	e.table.countRequests(1)
	r := &Request{Policy: e.policy, Final: e.retired, entry: e, createdAt: now, done: make(chan struct{})}
	e.open, e.outbox = append(e.open, r), append(e.outbox, r)
	return r
}

// SetResult records the final result of operation i: the cluster applied it, or rejected it in a
// way that a retry would not change. set describes the policy and may be nil. SetResult doesn't retain set or res.
// Calls must not overlap.
func (r *Request) SetResult(i int, set *wire.LimitSet, res *wire.Result) {
	if res.Status == wire.StatusError && (res.Code == api.Unauthorized || res.Code == api.Forbidden) {
		r.rejected, r.unauthorized = true, true
		return
	}
	r.answered[i] = true
	if res.Windows.Step != 0 {
		r.restore = new(res.Windows.Restore)
	}
	switch {
	case i < len(r.reports):
		if e := r.reports[i]; res.Hold != nil {
			r.entry.table.addToStats(&r.entry.table.stats.Returned, res.Hold.Refunded)
		} else if res.Status == wire.StatusError && res.Code == api.NotFound && !e.unknown && e.spent > 0 && e.receipts != nil {
			e.unknown = true
			r.unknown = append(r.unknown, e)
		}
	case res.Status == wire.StatusError || set == nil || len(set.Limits) == 0:
		r.rejected = true
	default:
		r.state = newBucketState(set, res)
		if res.Status == wire.StatusLeased && res.Hold != nil {
			r.granted, r.receipts = res.Hold.Granted, leaseReceipts(res, r.state.Set.Policy, r.entry.key)
		}
	}
}

// SetNotApplied records that the operations without a result were not applied, and never will be.
func (r *Request) SetNotApplied() { r.notApplied = true }

// Key returns the key that all operations are about. Those that end a lease don't name it.
func (r *Request) Key() string { return r.entry.key }

// leaseOp returns the operation with which r requests a lease.
func (r *Request) leaseOp() *wire.Op { return &r.Ops[len(r.Ops)-1] }

// lease returns the arguments of that lease.
func (r *Request) lease() *wire.HoldArgs { return r.leaseOp().Hold }

// failed reports whether the last operation (the lease or a sync) went unanswered.
func (r *Request) failed() bool { return !r.answered[len(r.Ops)-1] }

// Finish completes the request. Operations without a result may or may not have been applied.
func (r *Request) Finish() {
	e := r.entry
	if r.state != nil {
		e.table.remember(e.policy, e.key, r.state)
	}
	now := e.table.now()
	if r.state != nil && r.state.hasMeters() {
		e.table.clusterClock.observe(r.createdAt, now, r.state.windows.Now)
	}
	if r.restore != nil {
		e.table.noticeRestore(*r.restore)
	}
	e.mu.Lock()
	e.open = slices.DeleteFunc(e.open, func(o *Request) bool { return o == r })
	if e.pending == r {
		e.pending = nil
	}
	e.spender.handleResult(now, r)
	e.unlockAndSend()
	close(r.done)
	e.table.countRequests(-1)
}

// countRequests adds n to the number of open requests.
func (t *Table) countRequests(n int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.requests == 0 {
		t.noRequests = make(chan struct{})
	}
	t.requests += n
	if t.requests == 0 {
		close(t.noRequests)
	}
}

// AwaitRequests waits until no request is open, or until ctx ends.
func (t *Table) AwaitRequests(ctx context.Context) {
	t.mu.Lock()
	open, done := t.requests, t.noRequests
	t.mu.Unlock()
	if open > 0 {
		select {
		case <-done:
		case <-ctx.Done():
		}
	}
}
