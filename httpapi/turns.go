package httpapi

import (
	"context"
	"runtime"
	"sync"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/rlstore/rlstore/api"
)

const (
	// smallTurns is how many small requests a node works on for one caller and processor, while there are
	// other callers. They keep a processor busy even if each waits for slow disks. With more, the requests
	// of others would wait longer for it.
	smallTurns = 32
	// largeTurns is how many turns a large request takes for each requestBytes of its memory.
	largeTurns = 8
	// aloneAfter is how long a caller must have been the only one to have no such limit.
	aloneAfter = time.Second
)

// turns limits how much a node works for one caller at the same time. The caller's other requests wait.
type turns struct {
	most int64 // for each caller

	mu      sync.Mutex
	callers map[uint64]*callerTurns
	last    uint64    // who sent the last request
	changed time.Time // when that was somebody else than before
}

// callerTurns has the requests of a caller that are in work or wait.
type callerTurns struct {
	work     *semaphore.Weighted // in turns
	requests int
}

func newTurns() *turns {
	return &turns{most: int64(runtime.GOMAXPROCS(0)) * smallTurns, callers: map[uint64]*callerTurns{}}
}

// begin waits until a request that needs so many bytes may begin. The caller must call end afterwards.
func (t *turns) begin(ctx context.Context, caller uint64, bytes int) (end func(), err error) {
	t.mu.Lock()
	now := time.Now()
	if caller != t.last {
		t.last, t.changed = caller, now
	}
	if now.Sub(t.changed) > aloneAfter {
		t.mu.Unlock()
		return func() {}, nil
	}
	c := t.callers[caller]
	if c == nil {
		c = &callerTurns{work: semaphore.NewWeighted(t.most)}
		t.callers[caller] = c
	}
	c.requests++
	t.mu.Unlock()

	n := int64(1)
	if bytes > requestBytes {
		n = min(int64(bytes)*largeTurns/requestBytes, t.most)
	}
	leave := func() {
		t.mu.Lock()
		defer t.mu.Unlock()
		if c.requests--; c.requests == 0 {
			delete(t.callers, caller)
		}
	}
	if c.work.Acquire(ctx, n) != nil {
		leave()
		return nil, api.NewProblem(api.TooManyRequests, "your other requests kept this node busy until the deadline; send fewer at the same time, or put several takes into a batch")
	}
	return func() { c.work.Release(n); leave() }, nil
}

// shared reports whether the node has several callers.
func (t *turns) shared() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return time.Since(t.changed) <= aloneAfter
}
