package lease

import (
	"context"
	"crypto/rand"
	"encoding/binary"
	"sync"
	"time"

	"github.com/rlstore/rlstore/api"
)

// Driver connects a [Table] to a clock and runs its timers. Its user only has to send requests to the
// store; see [Config.Send]. It is safe for concurrent use.
type Driver struct {
	*Table
	clock Clock

	mu        sync.Mutex
	closed    bool
	stopTimer func() // stops the timer that calls tick
	busy      int    // requests without an answer, plus running calls of tick and Close
	closeDone func() // closes done
	done      chan struct{}
}

// NewDriver returns a driver with an empty table. For send and derive, see [Config].
func NewDriver(clock Clock, send func(*Request), derive func(*StoreState) any) *Driver {
	d := &Driver{clock: clock, stopTimer: func() {}, done: make(chan struct{})}
	d.closeDone = sync.OnceFunc(func() { close(d.done) })
	d.Table = NewTable(Config{
		Send: func(r *Request) {
			d.begin()
			send(r)
		},
		Wake: d.wake, Random: randomBits, Instance: randomBits(), Derive: derive, onRequestEnd: d.end,
	})
	return d
}

// Now returns the time to pass to the table, in nanoseconds. It is never 0.
func (d *Driver) Now() int64 { return int64(d.clock.Now()) + 1 }

// wake implements [Config.Wake].
func (d *Driver) wake(at int64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.stopTimer()
	if !d.closed {
		d.stopTimer = d.clock.AfterFunc(time.Duration(max(0, at-d.Now())), d.tick)
	}
}

func (d *Driver) tick() {
	d.mu.Lock()
	if d.closed {
		d.mu.Unlock()
		return
	}
	d.busy++
	d.mu.Unlock()
	d.Tick(d.Now())
	d.end()
}

// begin counts work that Close waits for. end marks it as finished.
func (d *Driver) begin() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.busy++
}

func (d *Driver) end() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.busy--
	if d.busy == 0 && d.closed {
		d.closeDone()
	}
}

// Close returns every lease, and charges spent tokens that the store does not know about. Afterwards, nothing
// is spent from memory. Close waits until the store has answered or ctx ends. In the latter case, the
// remaining leases expire.
func (d *Driver) Close(ctx context.Context) {
	d.mu.Lock()
	d.closed = true
	d.busy++
	d.stopTimer()
	d.mu.Unlock()
	d.Table.Close(d.Now())
	d.end()
	select {
	case <-d.done:
	case <-ctx.Done():
	}
}

// maxWaits is how many times a take waits for a lease. If other callers spend it each time, the
// take goes to the store.
const maxWaits = 3

// Await waits for the lease that [Entry.Take] has requested, and decides the take. It fails
// with the error of ctx, or with [Request.Err] if there is no lease.
func (d *Driver) Await(ctx context.Context, e *Entry, cost int64, r *Request) (Decision, error) {
	for range maxWaits {
		select {
		case <-r.Done():
		case <-ctx.Done():
			return Decision{}, ctx.Err()
		}
		if r.Err() != nil {
			return Decision{}, r.Err()
		}
		out := e.Take(d.Now(), cost)
		if out.Verdict != Wait {
			return out, nil
		}
		r = out.Wait
	}
	return Decision{Verdict: AskStore}, nil
}

// ApplyFailureRule applies the policy's failure rule to a take. outage is how long the store has been
// unresponsive. If the verdict is neither Allowed nor Denied, the take fails. source says which rule decided,
// as in [api.SetInfo]. With the "open" rule, the decision has no State.
func (d *Driver) ApplyFailureRule(
	outage time.Duration, policy, key string, cost int64, set *api.SetInfo,
) (out Decision, source uint8) {
	switch {
	case set.Unavailable == api.FailClosed,
		set.UnavailableFor > 0 && outage >= time.Duration(set.UnavailableFor)*time.Millisecond:
		return Decision{}, api.FromStore
	case set.Unavailable == api.FailOpen || set.Enforcement != api.Enforce:
		return Decision{Verdict: Allowed}, api.FromOpen
	}
	e := d.Put(d.Now(), policy, key, set, nil)
	if e == nil {
		return Decision{}, api.FromStore // see Put for the reasons
	}
	return e.TakeLocal(d.Now(), cost), api.FromLocal
}

// randomBits returns secure random bits. Anyone who could guess the id of a lease could end it.
func randomBits() uint64 {
	var b [8]byte
	rand.Read(b[:]) // never fails
	return binary.LittleEndian.Uint64(b[:])
}
