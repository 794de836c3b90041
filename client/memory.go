package client

import (
	"context"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/lease"
)

// memory decides takes without the store: those of leased and soft policies, and if the store
// does not answer, those of policies with a failure rule. Package lease counts the tokens;
// memory sends its requests.
type memory struct {
	*lease.Driver
	c *Client

	mu       sync.RWMutex
	policies map[string]*api.SetInfo // newest known revision by name; guarded by mu
	pools    atomic.Bool             // any of them had a pool

	asked sync.Map // policies that askPolicy has asked for in this outage, each with a channel that ends the wait
}

const (
	// maxPolicies is how many policies the client remembers.
	maxPolicies = 4096
	// returnTimeout is how long Close waits until leases are returned.
	returnTimeout = time.Second
)

func newMemory(c *Client, clock Clock) *memory {
	if clock == nil {
		clock = lease.MachineClock()
	}
	m := &memory{c: c, policies: map[string]*api.SetInfo{}}
	m.Driver = lease.NewDriver(clock, lease.Config{
		Send: m.send, Random: rand.Uint64, Instance: rand.Uint64(), Derive: limitsOf,
	})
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
func (m *memory) take(ctx context.Context, policy, key string, cost int64, d *Decision) (err error, ok bool) {
	e := m.Get(policy, key)
	if e == nil {
		return nil, false
	}
	out := e.Take(m.Now(), cost)
	if out.Verdict == lease.Wait {
		out, err = m.Await(ctx, e, cost, out.Wait)
	}
	switch {
	case err != nil && err == ctx.Err():
		return newError(ErrUnavailable, nil, err), true
	case err != nil && isUnavailable(err): // even if the lease was granted, the take was not applied
		return newError(ErrUnavailable, withoutKind(err), nil), true
	case err != nil:
		return err, true
	}
	return nil, d.setOutcome(e, &out, cost)
}

// takeNow is like take, but does not wait for a lease.
func (m *memory) takeNow(policy, key string, cost int64, d *Decision) (ok bool) {
	e := m.Get(policy, key)
	if e == nil {
		return false
	}
	out := e.Take(m.Now(), cost)
	return d.setOutcome(e, &out, cost)
}

// takeAll decides from memory what it can of a batch. It reports whether nothing is left for
// the store.
func (m *memory) takeAll(requests []Request, cl *call) bool {
	if m.Len() == 0 {
		return false
	}
	for i := range requests {
		r := &requests[i]
		if r.RequestID != "" || r.MaxWait != 0 || r.Overdraw || r.Costs != nil || r.kind != api.Take || r.Limits != nil || r.Cost < 0 {
			continue
		}
		if m.takeNow(r.policy(), r.Key, max(1, r.Cost), &cl.out[i].Decision) {
			cl.places[i].answered = true
			cl.missing--
		}
	}
	return cl.missing == 0
}

// setOutcome sets d to the decision of a lease or a soft bucket. It returns false if the outcome
// is not a decision.
func (d *Decision) setOutcome(e *lease.Entry, out *lease.Outcome, cost int64) bool {
	if out.Verdict != lease.Allowed && out.Verdict != lease.Denied {
		return false
	}
	set := out.State.Set
	d.Allowed, d.Cost = out.Verdict == lease.Allowed, cost
	d.Policy, d.Key = e.Policy(), e.Key()
	limits := out.State.Derived.([]LimitState)
	tightest := &limits[out.Binding]
	d.LimitName, d.Limit, d.Window, d.Remaining = tightest.Name, tightest.Limit, tightest.Window, out.Left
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
func (m *memory) refund(d *Decision) bool {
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

// learnPolicies remembers the policies in a response, and reports whether any was new.
func (m *memory) learnPolicies(sets []api.SetInfo) (changed bool) {
	for i := range sets {
		set := &sets[i]
		m.mu.RLock()
		isNew := m.isNew(set)
		m.mu.RUnlock()
		if !isNew {
			continue
		}
		m.mu.Lock()
		if m.isNew(set) {
			set = set.Clone()
			m.policies[set.Policy], changed = set, true
			if set.Pool > 0 {
				m.pools.Store(true)
			}
		}
		m.mu.Unlock()
	}
	return changed
}

// isNew reports whether set should replace what the client knows about its policy. m.mu is held.
func (m *memory) isNew(set *api.SetInfo) bool {
	known := m.policies[set.Policy]
	switch {
	case set.Policy == "" || len(set.Limits) == 0:
		return false
	case known == nil:
		return len(m.policies) < maxPolicies
	case set.Revision != known.Revision:
		return set.Revision > known.Revision // a follower that lags may send an older one
	case set.Unavailable == api.FailClosed && set.Mode != api.Soft:
		return false // the client never decides by these limits
	}
	// Overrides and the cluster's enforcement don't show in the revision. The latest set wins, because in an
	// outage, nodes send the policy's own limits with their errors.
	return set.Enforcement != known.Enforcement || !slices.Equal(set.Limits, known.Limits)
}

// policy returns the newest known revision of a policy, or nil. A policy may have no anonymous part.
func (m *memory) policy(name string) *api.SetInfo {
	m.mu.RLock()
	defer m.mu.RUnlock()
	known := m.policies[name]
	if whole, anonymous := api.CutAnonymous(name); anonymous {
		if p := m.policies[whole]; known == nil || p != nil && p.Revision > known.Revision {
			return p
		}
	}
	return known
}

// slot returns the slot of an item. If the client does not know yet that the item's policy has a pool, the slot
// may be wrong. Then the node refuses the batch, and sends the policy with its error.
func (m *memory) slot(it *item) uint16 {
	if it.Kind.OnHold() {
		return it.Hold.ID.Slot()
	}
	if m.pools.Load() && !it.inline {
		if set := m.policy(it.policy); set != nil {
			return set.Slot(it.Key)
		}
	}
	return api.Slot(it.Key)
}

// learn updates the entry of a key from an answer of the store.
func (m *memory) learn(it *item, set *api.SetInfo, res *api.Result) {
	if it.inline || it.Kind.OnHold() || res.Status.Bare() {
		return
	}
	if e := m.Get(it.policy, it.Key); e != nil {
		e.Learn(m.Now(), set, res)
	} else if it.Kind == api.Take {
		m.Put(m.Now(), it.policy, it.Key, set, res)
	}
}

// forgetDenial records that the store has returned tokens to a bucket.
func (m *memory) forgetDenial(it *item) {
	if e := m.Get(it.policy, it.Key); e != nil && !it.inline {
		e.ForgetDenial()
	}
}

// send sends a request to the store. If that is impossible now, the request ends at once.
func (m *memory) send(req *lease.Request) {
	if err := m.push(req); err != nil {
		req.End(m.Now(), err)
	}
}

// push queues a request in the shard of its key.
func (m *memory) push(req *lease.Request) error {
	e := req.Entry()
	s := m.c.dir.routes.Load().bySlot[api.Slot(e.Key())] // known, because the store has answered before
	if err := s.admit(m.c.ctx, &item{policy: e.Policy(), Op: api.Op{Kind: api.Lease, Key: e.Key()}}); err != nil {
		return err
	}
	cl := m.c.calls.new(context.Background(), len(req.Ops))
	cl.request, cl.memory = req, m
	items := make([]item, len(req.Ops))
	for i, op := range req.Ops {
		items[i] = item{call: cl, at: i, policy: e.Policy(), Op: op}
	}
	if req.Ops[len(req.Ops)-1].Kind == api.Sync {
		// After a timeout, the next sync would charge the same tokens again. So wait for as
		// long as the batch is retried.
		cl.deadline.Store(m.c.now() + int64(retryTime))
	}
	return s.push(items, false, false)
}

// end ends the request of a call. The caller must not hold a lock, because this may send more requests.
func (m *memory) end(cl *call) {
	var why error
	req := cl.request
	for i := range cl.out {
		if cl.out[i].Err == nil {
			continue
		}
		why = cl.out[i].Err
		if isAuthError(why) { // so that later takes ask the store, and get the same error
			req.Result(i, nil, &api.Result{Status: api.StatusError})
		}
	}
	m.c.calls.recycle(cl)
	req.End(m.Now(), why)
}
