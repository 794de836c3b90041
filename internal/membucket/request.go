package membucket

import (
	"context"

	"github.com/rlstore/rlstore/internal/wire"
)

// Request asks the store to apply operations on one key: in this order, in one batch.
// Retry it only within a session, which makes sure that it is applied once.
//
// The caller passes each answer to SetResult, and then calls Finish once, even if some operations
// got no answer.
type Request struct {
	Policy string
	Ops    []wire.Op
	Final  bool // the key's entry was removed; if this request fails, no later one reports its tokens

	entry       *entry
	createdAt   instant
	reports     []endedLease // what the first operations report
	leaseOrSync int          // index in Ops of the lease or the last sync; -1 if there is none
	need        int64        // the smallest lease that helps
	done        chan struct{}

	// The answers.
	answered []bool       // per operation: the store applied it, or rejected it permanently
	state    *BucketState // from the answer to leaseOrSync
	granted  int64        // tokens of the new lease
	rejected bool         // the store rejected leaseOrSync permanently
}

// newRequest returns a request that reports leases that have ended. e.mu is held.
func (e *entry) newRequest(now instant, ended []endedLease) *Request {
	e.table.countRequests(1)
	r := &Request{
		Policy: e.policy, Final: e.removed,
		entry: e, createdAt: now, leaseOrSync: -1, reports: ended, done: make(chan struct{}),
	}
	for _, l := range ended {
		r.Ops = append(r.Ops, wire.Op{Kind: wire.CommitReservation, Cost: l.spent, Hold: &wire.Hold{ID: l.id}})
	}
	return r
}

// queuePending queues a request whose last operation is a lease or a sync. e.mu is held, and
// e.pending is nil.
func (e *entry) queuePending(r *Request) {
	r.leaseOrSync = len(r.Ops) - 1
	e.pending = r
	e.outbox = append(e.outbox, r)
}

// SetResult records the final result of operation i: the store applied it, or rejected it in a
// way that a retry would not change. set describes the policy and may be nil. SetResult doesn't retain set or res.
// Calls must not overlap.
func (r *Request) SetResult(i int, set *wire.LimitSet, res *wire.Result) {
	r.answered[i] = true
	switch {
	case r.Ops[i].Kind == wire.CommitReservation:
		if res.Hold != nil {
			r.entry.table.addToStats(&r.entry.table.stats.Returned, res.Hold.Refunded)
		}
	case res.Status == wire.StatusError || set == nil || len(set.Limits) == 0:
		r.rejected = true
	default:
		r.state = newBucketState(set, res)
		if res.Status == wire.StatusLeased && res.Hold != nil {
			r.granted = res.Hold.Granted
		}
	}
}

// failed reports whether the lease or sync went unanswered.
func (r *Request) failed() bool { return !r.answered[r.leaseOrSync] }

// Finish completes the request. Operations without a result may or may not have been applied.
func (r *Request) Finish() {
	e := r.entry
	now := e.table.now()
	e.mu.Lock()
	for i, l := range r.reports {
		if !r.answered[i] {
			e.unreported = append(e.unreported, l)
		}
	}
	switch {
	case r.leaseOrSync < 0:
		e.reporting--
	case r.Ops[r.leaseOrSync].Kind == wire.Sync:
		e.pending = nil
		e.handleSyncResult(now, r)
	default:
		e.pending = nil
		e.handleLeaseResult(now, r)
	}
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
	if t.requests += n; t.requests == 0 {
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
