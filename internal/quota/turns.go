package quota

import (
	"context"
	"runtime"
	"sync"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/rlstore/rlstore/api"
)

const (
	// turnsPerCPU limits one caller's concurrent small requests per processor. This many keep a processor
	// busy during disk waits; more would delay other callers.
	turnsPerCPU = 32
	// largeRequestTurns is how many turns a large request takes for each RequestBytes of its memory.
	largeRequestTurns = 8
	// aloneAfter is how long a node must have had a single caller before it lifts the limit.
	aloneAfter = time.Minute
)

// Turns limits how much work a node does for one caller at a time. Each caller has a weighted semaphore,
// whose units are called turns. Requests that don't fit wait.
type Turns struct {
	perCaller int64

	mu         sync.Mutex
	callers    map[uint64]*callerTurns
	lastCaller uint64
	changedAt  time.Time // when lastCaller changed
}

// callerTurns tracks a caller's running and waiting requests.
type callerTurns struct {
	work     *semaphore.Weighted // in turns
	requests int
}

// NewTurns returns a Turns sized for GOMAXPROCS processors.
func NewTurns() *Turns {
	return &Turns{perCaller: int64(runtime.GOMAXPROCS(0)) * turnsPerCPU, callers: map[uint64]*callerTurns{}}
}

// Acquire waits until a request that needs the given number of bytes may start. ctx must have a deadline.
// Call release when the work is done.
func (t *Turns) Acquire(ctx context.Context, caller uint64, bytes int) (release func(), err error) {
	t.mu.Lock()
	now := time.Now()
	if caller != t.lastCaller {
		if t.lastCaller != 0 { // the first caller doesn't count as a change
			t.changedAt = now
		}
		t.lastCaller = caller
	}
	if now.Sub(t.changedAt) > aloneAfter {
		t.mu.Unlock()
		return func() {}, nil
	}
	c := t.callers[caller]
	if c == nil {
		c = &callerTurns{work: semaphore.NewWeighted(t.perCaller)}
		t.callers[caller] = c
	}
	c.requests++
	t.mu.Unlock()

	// A small request takes one turn. A large one takes more, up to all of the caller's turns.
	n := min(1+int64(bytes-RequestBytes)*largeRequestTurns/RequestBytes, t.perCaller)
	leave := func() {
		t.mu.Lock()
		defer t.mu.Unlock()
		c.requests--
		if c.requests == 0 {
			delete(t.callers, caller)
		}
	}
	if !c.work.TryAcquire(n) && c.wait(ctx, n) != nil {
		leave()
		return nil, api.NewProblem(api.TooManyRequests, "your other requests kept this node busy for too long; "+
			"send fewer at a time, or put several takes into a batch")
	}
	return func() { c.work.Release(n); leave() }, nil
}

// wait waits for n turns, but for at most half of the request's remaining time. Otherwise, a caller could
// cause timeouts and bypass a limit whose failure rule is open.
func (c *callerTurns) wait(ctx context.Context, n int64) error {
	deadline, _ := ctx.Deadline()
	ctx, cancel := context.WithTimeout(ctx, time.Until(deadline)/2)
	defer cancel()
	return c.work.Acquire(ctx, n)
}

// HasSeveralCallers reports whether different callers have taken turns within aloneAfter.
func (t *Turns) HasSeveralCallers() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return time.Since(t.changedAt) <= aloneAfter
}
