package transport

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/rlstore/rlstore/internal/util/connerr"
)

// attempt is a batch that waits for its answer. Most are answered on a stream within milliseconds, and a context with a
// timer would cost them more than all else in this package. So [Node.watchAttempts] ends those that take too long.
//
// No attempt is reused, so one that is ended after its answer affects no other.
type attempt struct {
	start     time.Time
	roundTrip time.Duration
	tries     int
	canLeave  func() bool
	ended     chan struct{} // closed when it is left, or has timed out
	hasTimer  bool          // only the watcher uses it

	mu      sync.Mutex // guards the rest
	isEnded bool
	wasLeft bool
	cancel  context.CancelFunc // nil while it needs no context
}

// errEnded is the error of a call on a stream whose attempt has ended.
var errEnded = errors.New("the attempt has ended")

// callWithin is like [Node.call], but gives up when the attempt ends.
func (n *Node) callWithin(ctx context.Context, a *attempt, c call) ([]byte, error) {
	got := answer{err: errTryAgain}
	if s := n.openStream(); s != nil && ctx.Err() == nil {
		got = s.call(ctx, a.ended, c)
	}
	if got.err == errTryAgain {
		ctx, cancel := a.newContext(ctx)
		defer cancel()
		got.body, got.err = n.call(ctx, c)
	}
	switch isCutOff := got.err == errEnded || errors.Is(got.err, context.Canceled); {
	case isCutOff && a.isLeft():
		return nil, ErrSilent
	case got.err == errEnded:
		return nil, connerr.Classify(n.base, context.DeadlineExceeded)
	}
	return got.body, got.err
}

// newContext returns a context that ends with the attempt.
func (a *attempt) newContext(parent context.Context) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithDeadline(parent, a.start.Add(AttemptTimeout))
	a.mu.Lock()
	defer a.mu.Unlock()
	a.cancel = cancel
	if a.wasLeft {
		cancel()
	}
	return ctx, cancel
}

// setTimer ends the attempt after [AttemptTimeout]. Only the first call counts.
func (a *attempt) setTimer() {
	if !a.hasTimer {
		a.hasTimer = true
		time.AfterFunc(AttemptTimeout-time.Since(a.start), a.end)
	}
}

// leave ends the attempt because its node is unresponsive.
func (a *attempt) leave() {
	a.mu.Lock()
	a.wasLeft = true
	if a.cancel != nil {
		a.cancel()
	}
	a.mu.Unlock()
	a.end()
}

func (a *attempt) end() {
	a.mu.Lock()
	defer a.mu.Unlock()
	if !a.isEnded {
		a.isEnded = true
		close(a.ended)
	}
}

func (a *attempt) isLeft() bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.wasLeft
}
