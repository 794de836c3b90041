package client

import (
	"context"
	"sync"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/lease"
)

// memoryBuckets decides takes without the store. It serves leased and soft policies, and applies failure rules when
// the store does not answer. Package lease counts the tokens; this type connects it to the store.
type memoryBuckets struct {
	*lease.Driver
	c *Client

	// fetches maps the policies that fetchPolicy has asked for during this outage to channels. Each channel is
	// closed when the nodes have responded.
	fetches sync.Map
}

// returnTimeout is how long Close waits for leases to be returned.
const returnTimeout = time.Second

func newMemoryBuckets(c *Client, clock Clock) *memoryBuckets {
	if clock == nil {
		clock = lease.MachineClock()
	}
	m := &memoryBuckets{c: c}
	m.Driver = lease.NewDriver(clock, m.send, limitsOf)
	return m
}

// limitsOf returns the state of each limit. All decisions of a lease share it.
func limitsOf(state *lease.StoreState) any {
	limits := make([]LimitState, len(state.Set.Limits))
	for i, l := range state.Set.Limits {
		limits[i] = limitState(&l, state.Values[i])
	}
	return limits
}

// take decides a take from memory. It may wait for a lease. If ok is false, the store must
// decide.
func (m *memoryBuckets) take(ctx context.Context, policy, key string, cost int64, d *Decision) (ok bool, err error) {
	e := m.Get(policy, key)
	if e == nil {
		return false, nil
	}
	out := e.Take(m.Now(), cost)
	if out.Verdict == lease.Wait {
		out, err = m.Await(ctx, e, cost, out.Wait)
	}
	switch {
	case err != nil && err == ctx.Err():
		return true, newError(ErrUnavailable, nil, err)
	case err != nil && isUnavailable(err): // even if the lease was granted, the take was not applied
		return true, newError(ErrUnavailable, underlyingError(err), nil)
	case err != nil:
		return true, err
	}
	return d.setFromMemory(e, &out, cost), nil
}

// takeNow is like take, but does not wait for a lease.
func (m *memoryBuckets) takeNow(policy, key string, cost int64, d *Decision) (ok bool) {
	e := m.Get(policy, key)
	if e == nil {
		return false
	}
	out := e.Take(m.Now(), cost)
	return d.setFromMemory(e, &out, cost)
}

// takeAll decides as many requests as possible from memory. It reports whether nothing is left for
// the store.
func (m *memoryBuckets) takeAll(requests []Request, cl *call) bool {
	if m.Len() == 0 {
		return false
	}
	for i := range requests {
		r := &requests[i]
		if r.isPlainTake() && m.takeNow(r.policy(), r.Key, max(1, r.Cost), &cl.results[i].Decision) {
			cl.answerEarly(i, nil)
		}
	}
	return cl.missing == 0
}

// setFromMemory sets d to the decision of a lease or a soft bucket. It returns false if out is
// neither allowed nor denied.
func (d *Decision) setFromMemory(e *lease.Entry, out *lease.Decision, cost int64) bool {
	if out.Verdict != lease.Allowed && out.Verdict != lease.Denied {
		return false
	}
	set := out.State.Set
	d.Allowed, d.Cost = out.Verdict == lease.Allowed, cost
	d.Policy, d.Key = e.Policy(), e.Key()
	limits := out.State.Derived.([]LimitState)
	tightest := &limits[out.Binding]
	d.LimitName, d.Limit, d.Window, d.Remaining = tightest.Name, tightest.Limit, tightest.Window, out.Remaining
	d.RetryAfter, d.ResetAfter = time.Duration(out.RetryAfter), time.Duration(out.ResetAfter)
	d.Mode, d.PolicyRevision, d.Commit = set.ModeName(), set.Revision, out.State.Commit
	d.Source = api.SourceLease
	if e.Mode() == api.Soft {
		d.Source = api.SourceSoft
	}
	if len(limits) > 1 {
		d.Limits = limits
	}
	return true
}

// refund returns tokens that were spent from memory. If it returns false, the store must do so.
func (m *memoryBuckets) refund(d *Decision) bool {
	e := m.Get(d.Policy, d.Key)
	switch d.Source {
	case api.SourceLease, api.SourceSoft:
		return e != nil && e.Refund(m.Now(), d.Cost)
	case api.SourceLocal:
		if e != nil {
			e.RefundLocal(m.Now(), d.Cost)
		}
		return true // the store has charged nothing
	}
	return d.Source == api.SourceOpen
}

// learn updates a key's entry from the store's response. set is nil if the response has no limits.
func (m *memoryBuckets) learn(it *item, set *api.SetInfo, res *api.Result) {
	if it.inline || it.Kind.OnHold() {
		return
	}
	e := m.Get(it.policy, it.Key)
	if e != nil && (it.Kind == api.Refund || it.Kind == api.Reset) {
		e.ForgetDenial()
	}
	switch {
	case set == nil:
	case e != nil:
		e.Learn(m.Now(), set, res)
	case it.Kind == api.Take && lease.NeedsEntry(set): // checking first saves reading the clock
		m.Put(m.Now(), it.policy, it.Key, set, res)
	}
}

// send sends a request to the store. If that is impossible now, the request ends at once.
func (m *memoryBuckets) send(req *lease.Request) {
	if err := m.push(req); err != nil {
		req.End(m.Now(), err)
	}
}

// push queues a request in the shard of its key.
func (m *memoryBuckets) push(req *lease.Request) error {
	e := req.Entry()
	s := m.c.dir.routes.Load().bySlot[api.Slot(e.Key())] // known, because the store has answered before
	if err := s.admit(m.c.ctx, &item{policy: e.Policy(), Op: api.Op{Kind: api.Lease, Key: e.Key()}}); err != nil {
		return err
	}
	cl := m.c.newCall(context.Background(), len(req.Ops))
	cl.request, cl.onDone = req, func() { m.end(cl) }
	items := make([]item, len(req.Ops))
	for i, op := range req.Ops {
		items[i] = item{call: cl, index: i, policy: e.Policy(), Op: op}
	}
	if req.Ops[len(req.Ops)-1].Kind == api.Sync {
		// After a timeout, the next sync would charge the same tokens again. So wait for as
		// long as the batch is retried.
		cl.timeout = maxRetryTime
	}
	return s.push(items)
}

// end ends the request of a call. The caller must not hold a lock, because this may send more requests.
func (m *memoryBuckets) end(cl *call) {
	var why error
	req := cl.request
	for i := range cl.results {
		if cl.results[i].Err == nil {
			continue
		}
		why = cl.results[i].Err
		if isAuthError(why) { // so that later takes ask the store, and get the same error
			req.Result(i, nil, &api.Result{Status: api.StatusError})
		}
	}
	cl.recycle()
	req.End(m.Now(), why)
}
