package breaker

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rlstore/rlstore/internal/util/backoff"
)

const (
	// lookEvery is how often a process that waits for the cluster checks that it is running.
	lookEvery = 20 * time.Millisecond
	// minFreeze is how late that check must be. A process that is only busy is less late.
	minFreeze = 250 * time.Millisecond
	// maxFreezes is how many freezes [Freezes.Split] remembers.
	maxFreezes = 16
)

// Freezes measures time without the periods in which the process was frozen, such as by SIGSTOP or by a serverless
// platform. The process could not hear the cluster then, so they are no evidence of an outage.
//
// It notices freezes only while somebody watches, so an idle process has no timer. It is safe for concurrent use. The
// zero value is ready, and nil notices nothing.
type Freezes struct {
	watchers atomic.Int64

	mu     sync.Mutex
	looked time.Time     // zero unless the timer is running
	recent []freeze      // the oldest first
	total  time.Duration // of all freezes
}

type freeze struct {
	end    time.Time
	length time.Duration
}

// Watch notices freezes until the caller calls Unwatch.
func (f *Freezes) Watch() {
	if f == nil || f.watchers.Add(1) > 1 {
		return
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.looked.IsZero() {
		f.looked = time.Now()
		time.AfterFunc(lookEvery, f.tick)
	}
}

// Unwatch ends a call of Watch.
func (f *Freezes) Unwatch() {
	if f != nil {
		f.watchers.Add(-1)
	}
}

func (f *Freezes) tick() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.look()
	if f.watchers.Load() == 0 {
		f.looked = time.Time{}
		return
	}
	time.AfterFunc(lookEvery, f.tick)
}

// look records a freeze that has just ended, and returns the time. Readers call it too, because after a freeze, all
// timers fire in any order. f.mu is held.
func (f *Freezes) look() time.Time {
	now := time.Now()
	if f.looked.IsZero() {
		return now
	}
	if late := now.Sub(f.looked) - lookEvery; late >= minFreeze {
		f.recent = append(f.recent[max(0, len(f.recent)+1-maxFreezes):], freeze{now, late})
		f.total += late
	}
	f.looked = now
	return now
}

// Split divides the time since t into the parts in which the process was running and frozen.
func (f *Freezes) Split(t time.Time) (running, frozen time.Duration) {
	if f == nil {
		return time.Since(t), 0
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	now := f.look()
	for _, fr := range f.recent {
		frozen += max(0, min(fr.length, fr.end.Sub(t)))
	}
	return now.Sub(t) - frozen, frozen
}

// Since returns how long the process has been running since t.
func (f *Freezes) Since(t time.Time) time.Duration {
	running, _ := f.Split(t)
	return running
}

// Clock returns a clock for [Config.Now] that stands still during freezes.
func (f *Freezes) Clock() func() time.Duration {
	start := time.Now()
	return func() time.Duration {
		f.mu.Lock()
		defer f.mu.Unlock()
		now := f.look()
		return now.Sub(start) - f.total
	}
}

// WithTimeout returns a context that ends once the process has been running for timeout since start.
func (f *Freezes) WithTimeout(ctx context.Context, start time.Time,
	timeout time.Duration) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancelCause(ctx)
	go func() {
		for ctx.Err() == nil && f.Since(start) < timeout {
			_ = backoff.Sleep(ctx, timeout-f.Since(start))
		}
		cancel(context.DeadlineExceeded)
	}()
	return timeoutContext{ctx}, func() { cancel(nil) }
}

// timeoutContext has the error of a context with a deadline.
type timeoutContext struct{ context.Context }

func (c timeoutContext) Err() error {
	err := c.Context.Err()
	if err != nil && context.Cause(c.Context) == context.DeadlineExceeded {
		return context.DeadlineExceeded
	}
	return err
}
