package disk

import (
	"fmt"
	"sync/atomic"
	"time"
)

// A write is stuck after ticksUntilStuck ticks. The watchdog counts ticks instead of elapsed time, so that a
// suspended process doesn't blame its disk when it resumes.
const (
	watchdogTick    = time.Second
	ticksUntilStuck = 10
)

// watchdog tells the node when its disk fails or hangs, so that it can end the process.
type watchdog struct {
	name    string // identifies the group in errors
	onFatal func(error)
	failure atomic.Pointer[error] // the first failure, as passed to onFatal
}

// write runs f, which writes to the disk, unless an earlier write has failed. verb describes f in errors.
func (w *watchdog) write(verb string, f func() error) error {
	if err := w.err(); err != nil {
		return err
	}
	done := make(chan struct{})
	slow := time.AfterFunc(watchdogTick, func() { w.watch(verb, done) }) // most writes need no goroutine
	err := f()
	slow.Stop()
	close(done)
	if err != nil {
		return w.fail(verb, err)
	}
	return nil
}

// watch waits for a write that has already taken one tick.
func (w *watchdog) watch(verb string, done <-chan struct{}) {
	ticker := time.NewTicker(watchdogTick)
	defer ticker.Stop()
	for range ticksUntilStuck - 1 {
		select {
		case <-done:
			return
		case <-ticker.C:
		}
	}
	w.fail(verb, fmt.Errorf("stuck for %v", ticksUntilStuck*watchdogTick))
}

// fail returns err with a description, and reports it if it is the first.
func (w *watchdog) fail(verb string, err error) error {
	err = fmt.Errorf("%s the log of %s: %w", verb, w.name, err)
	if w.failure.CompareAndSwap(nil, &err) {
		w.onFatal(err)
	}
	return err
}

// err returns the first failure, if there was one.
func (w *watchdog) err() error {
	if err := w.failure.Load(); err != nil {
		return *err
	}
	return nil
}
