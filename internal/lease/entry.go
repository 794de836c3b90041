package lease

import (
	"sync"
	"sync/atomic"

	"github.com/rlstore/rlstore/api"
)

// Verdict says what happened to a take.
type Verdict uint8

// The verdicts.
const (
	AskStore Verdict = iota // send the take to the store: a lease would not pay off, or the cost is too high
	Allowed                 // the tokens were spent
	Denied                  // there were too few tokens
	Wait                    // a lease was requested; call Take again once Decision.Wait is done
)

// Decision is the result of a take.
type Decision struct {
	Verdict Verdict

	// For Allowed and Denied. Times are nanoseconds from now.
	Binding    int   // index in State.Set.Limits of the tightest limit
	Remaining  int64 // whole tokens left in the bucket, as far as this process knows
	RetryAfter int64 // 0 if allowed
	ResetAfter int64
	State      *StoreState

	// For Wait.
	Wait *Request
}

// StoreState is what the store last said about a bucket. It never changes.
type StoreState struct {
	Set     *api.SetInfo      // the policy
	Values  []api.LimitValues // one per limit
	Binding int               // index of the tightest limit
	Commit  api.Commit        // of the store's response; zero if there has been none
	Derived any               // the result of [Config.Derive]

	minBurst int64
}

// Entry is one key of one policy. It is safe for concurrent use.
//
// Most takes spend from a pot of tokens, without a lock. In leased mode, the pot holds the tokens of a lease
// (leased.go). In soft mode, it is filled from a bucket in this process, which is synced with the store
// (soft.go).
//
// Lock order: Entry.mu, then Table.mu, then Driver.mu.
type Entry struct {
	table       *Table
	next        atomic.Pointer[Entry] // in the same chain of the table
	policy, key string
	mode        uint8 // never changes; if the policy's mode does, the key gets a new entry

	fastPath // spends from the lease or the soft bucket

	mu      sync.Mutex
	ending  bool // the next check ends the entry; until then, only soft and local buckets still spend
	ended   bool // removed from the table
	state   *StoreState
	usedAt  int64      // when a take was last noticed
	pending *Request   // the current request for a lease or a sync
	outbox  []*Request // sent by unlockAndSend
	local   *bucket    // for the "local" failure rule; nil until it is needed

	leasedState
	softState
}

// Policy returns the name of the entry's policy.
func (e *Entry) Policy() string { return e.policy }

// Key returns the entry's key.
func (e *Entry) Key() string { return e.key }

// Mode returns the mode of the entry's policy.
func (e *Entry) Mode() uint8 { return e.mode }

// Take decides a take of cost tokens from memory if it can. A cost of 0 reads the level. Tokens are spent
// only if the verdict is Allowed.
func (e *Entry) Take(now, cost int64) Decision {
	// This is fastPath.take, but it also renews a lease that runs low.
	if p := e.pot.Load(); p != nil && now < p.until {
		if left, ok := p.spend(cost); ok {
			if left < p.renewBelow && !p.renewed.Load() {
				e.renew(now, p)
			}
			return p.allowed(now, left)
		}
	}
	if d := e.denied(now, cost); d != nil {
		return d.decision(now, cost)
	}
	switch e.mode {
	case api.Soft:
		return e.takeSoft(now, cost)
	case api.Leased:
		return e.takeLeased(now, cost)
	}
	return Decision{Verdict: AskStore}
}

// TakeLocal decides a take under the "local" failure rule, from a bucket that only this process
// uses. The bucket starts at the level that the store last reported, or full. The store
// never charges for tokens spent from this bucket.
func (e *Entry) TakeLocal(now, cost int64) Decision {
	e.mu.Lock()
	if e.local == nil {
		e.local = newBucket(new(fastPath), e.state, now)
	}
	b := e.local
	e.usedAt = now
	e.mu.Unlock()
	return b.take(now, cost)
}

// Refund returns tokens that were spent here to the lease or the soft bucket. It returns
// false if it is too late; in that case, send the refund to the store.
func (e *Entry) Refund(now, tokens int64) bool {
	switch e.mode {
	case api.Soft:
		return e.soft.refund(now, tokens)
	case api.Leased:
		p := e.pot.Load()
		return p != nil && now < p.until && p.refund(tokens)
	}
	return false
}

// RefundLocal returns tokens that [Entry.TakeLocal] has spent.
func (e *Entry) RefundLocal(now, tokens int64) {
	e.mu.Lock()
	b := e.local
	e.mu.Unlock()
	if b != nil {
		b.refund(now, tokens)
	}
}

// Learn updates the entry from the store's answer to an operation that was not part of a
// [Request]. If the policy's mode has changed, the next [Table.Tick] ends the entry. Learn keeps
// neither set nor res, and sends nothing.
func (e *Entry) Learn(now int64, set *api.SetInfo, res *api.Result) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.usedAt = now
	switch {
	case e.ending:
	case !e.matchesPolicy(set):
		e.ending = true
		e.closeLease(now)
		e.denial.Store(nil)
		e.table.schedule(e, now)
	case e.mode == api.Strict:
		e.update(now, e.table.newState(set, res))
	}
}

// matchesPolicy reports whether the entry is still valid for the policy that set describes.
func (e *Entry) matchesPolicy(set *api.SetInfo) bool { return NeedsEntry(set) && set.Mode == e.mode }

// ForgetDenial makes the next take ask the store again. Call it after this process has
// refunded tokens or reset the bucket in the store. Refunds by others are noticed later; see
// the package comment.
func (e *Entry) ForgetDenial() { e.denial.Store(nil) }

// update stores what the store said. e.mu is held.
func (e *Entry) update(now int64, state *StoreState) {
	e.state = state
	if state.Set.Unavailable != api.FailLocal {
		return
	}
	if e.local == nil {
		e.local = newBucket(new(fastPath), state, now)
	}
	e.local.drainSpent(now) // the store never charges it
	e.local.update(now, now, state)
}

// check runs the entry's periodic maintenance, and returns when to check again. 0 means never.
func (e *Entry) check(now int64) int64 {
	e.mu.Lock()
	defer e.unlockAndSend()
	switch {
	case e.ended:
		return 0
	case e.ending:
		e.end(now)
		return 0
	case e.mode == api.Leased:
		return e.checkLeased(now)
	case e.mode == api.Soft:
		return e.checkSoft(now)
	case now-e.usedAt >= localInterval && e.localFullAt(now) <= now:
		e.end(now)
		return 0
	}
	return now + localInterval
}

// localFullAt returns when the bucket for the "local" failure rule will be full. An idle entry must live
// until then, because a new entry would start with a full bucket. e.mu is held.
func (e *Entry) localFullAt(now int64) int64 {
	if e.local == nil {
		return now
	}
	return e.local.fullAt(now)
}

// end returns the lease or sends a final sync, and removes the entry from the table. e.mu is held.
func (e *Entry) end(now int64) {
	if e.ended {
		return
	}
	e.ending, e.ended = true, true
	switch e.mode {
	case api.Leased:
		e.endLeased(now)
	case api.Soft:
		e.endSoft(now)
	}
	e.table.remove(e)
}

// unlockAndSend releases e.mu and sends the waiting requests.
func (e *Entry) unlockAndSend() {
	requests := e.outbox
	e.outbox = nil
	e.mu.Unlock()
	for _, r := range requests {
		r.answered = make([]bool, len(r.Ops))
		e.table.cfg.Send(r)
	}
}
