// Package breaker defines what counts as an outage and implements the circuit breaker that the Go client and the nodes
// keep for each shard. During an outage, only the first calls wait for their timeout, and later calls fail immediately.
//
// A single failed call proves little, because its deadline may have been very short. A failure therefore starts
// background probes, and the breaker opens only if nothing succeeds for some time. Any success closes the breaker and
// stops the probes.
package breaker

import (
	"errors"
	"math/rand/v2"
	"net/http"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/util/background"
	"github.com/rlstore/rlstore/internal/util/backoff"
)

// IsOutage reports whether a take failed with err because it didn't reach a working shard. Only then may an outage
// fallback decide it. Nodes, the Go client and its middleware all ask this function, so that they agree.
//
// A rejection is not an outage, even if the caller is only over its share. Otherwise, a caller could bypass an
// "open" policy by flooding the cluster.
func IsOutage(err error) bool {
	p, responded := errors.AsType[*api.Problem](err)
	if !responded {
		return err != nil
	}
	switch p.Code {
	case api.NotLeader, api.CrossShard, api.SessionStale: // a client retries these, unless it runs out of time
		return true
	}
	return p.Code.Info().Status >= http.StatusInternalServerError
}

// ProbeInterval returns the time between a client's questions in a long outage. It notices the end within half a second.
func ProbeInterval() time.Duration { return 300*time.Millisecond + rand.N(150*time.Millisecond) }

// Config configures a breaker. All fields but the last two are required.
type Config struct {
	// Delay is how long the shard must be unresponsive before a failure opens the breaker.
	Delay time.Duration
	// Probe returns nil if the shard answers.
	Probe func() error
	// OnOpen and OnClose report changes. They must not use the breaker.
	OnOpen  func(cause error)
	OnClose func()
	// Now is the clock for [Breaker.Outage].
	Now func() time.Duration
	// Freezes keeps frozen time from counting as silence.
	Freezes *Freezes
	// CancelDelay replaces Delay for [Breaker.RecordCancel], and for the probes that only cancellations have started.
	CancelDelay time.Duration
}

// Breaker is a circuit breaker. It is safe for concurrent use.
type Breaker struct {
	cfg   Config
	tasks *background.Group
	open  atomic.Bool

	mu          sync.Mutex
	opened      chan struct{} // closed while the breaker is open
	probing     bool
	onlyCancels bool // the probes run only because of canceled calls
	isShardDown bool // there was a lateCancel since lastSuccess
	lastSuccess time.Time
	failing     bool          // there was a failure since lastSuccess; if not, ignore the fields below
	failedAt    time.Duration // when the first such failure happened, according to Config.Now
	silentSince time.Time     // the earliest start of a failed call
}

// New returns a closed breaker. Its probes run in the tasks group until the group is closed.
func New(tasks *background.Group, cfg Config) *Breaker {
	return &Breaker{tasks: tasks, cfg: cfg, lastSuccess: time.Now(), opened: make(chan struct{})}
}

// IsOpen reports whether calls should fail at once.
func (b *Breaker) IsOpen() bool { return b.open.Load() }

// IsProvisional reports whether only cancellations have been recorded, for less than [Config.CancelDelay]. Even if the
// breaker is open, calls that would fail in an outage should then still wait for the shard.
func (b *Breaker) IsProvisional() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.onlyCancels && b.silence() < b.cfg.CancelDelay
}

// Opened returns a channel that is closed once the breaker is open.
func (b *Breaker) Opened() <-chan struct{} {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.opened
}

// Outage returns how long calls have been failing.
func (b *Breaker) Outage() time.Duration {
	b.mu.Lock()
	defer b.mu.Unlock()
	if !b.failing {
		return 0
	}
	return b.cfg.Now() - b.failedAt
}

// Silence returns how long the shard has left calls unanswered, or 0 if none has failed since its last answer.
func (b *Breaker) Silence() time.Duration {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.silence()
}

func (b *Breaker) silence() time.Duration {
	if !b.failing {
		return 0
	}
	return min(b.cfg.Freezes.Since(b.silentSince), b.cfg.Freezes.Since(b.lastSuccess))
}

// RecordSuccess records that the shard has answered.
func (b *Breaker) RecordSuccess() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.lastSuccess, b.failing = time.Now(), false
	if b.open.Swap(false) {
		b.opened = make(chan struct{})
		b.cfg.OnClose()
	}
}

// RecordFailure records that a call got no answer. start is when it began to wait.
func (b *Breaker) RecordFailure(start time.Time, cause error) { b.record(failedCall, start, cause) }

// RecordCancel is like RecordFailure for a caller that has lost interest. That says nothing about how long others want
// to wait, so [Config.CancelDelay] applies.
//
// The exception is a caller that has waited about [Config.Delay] for a shard that is down rather than slow, which is
// how a proxy's timeout appears. It may have waited a little less, because the proxy's timer starts first.
// A call that failsClosed is no exception, because it gains nothing from an open breaker.
func (b *Breaker) RecordCancel(start time.Time, cause error, failsClosed bool) {
	hasWaited := b.cfg.Freezes.Since(start) >= b.cfg.Delay*4/5
	if !failsClosed && hasWaited && isDown(cause) {
		b.record(lateCancel, start, cause)
	} else {
		b.record(canceledCall, start, cause)
	}
}

// isDown reports whether an attempt has found a closed port, or a shard without a leader.
func isDown(err error) bool {
	if p, ok := errors.AsType[*api.Problem](err); ok {
		return p.Code == api.NoLeader
	}
	return errors.Is(err, syscall.ECONNREFUSED)
}

type failureKind int

const (
	failedCall failureKind = iota
	canceledCall
	lateCancel // the exception in [Breaker.RecordCancel]
	failedProbe
)

func (b *Breaker) record(kind failureKind, start time.Time, cause error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.tasks.Context().Err() != nil {
		return
	}
	if kind == failedCall {
		b.onlyCancels = false
	} else if kind != failedProbe && !b.failing {
		b.onlyCancels = true
	}
	b.isShardDown = kind == lateCancel || b.isShardDown && b.failing
	if !b.failing {
		b.failing, b.failedAt, b.silentSince = true, b.cfg.Now(), start
	} else if start.Before(b.silentSince) {
		b.silentSince = start
	}
	if !b.probing {
		b.probing = true
		b.cfg.Freezes.Watch()
		b.tasks.Go(b.probeWhileFailing)
	}
	delay := b.cfg.Delay
	if (kind == canceledCall || b.onlyCancels) && !b.isShardDown {
		delay = b.cfg.CancelDelay
	}
	if b.silence() >= delay && !b.open.Swap(true) {
		close(b.opened)
		b.cfg.OnOpen(cause) // last, because the application's logger may panic
	}
}

func (b *Breaker) probeWhileFailing() {
	defer b.cfg.Freezes.Unwatch()
	for start := time.Now(); b.awaitNextProbe(start); {
		start = time.Now()
		if err := b.cfg.Probe(); err != nil {
			b.record(failedProbe, start, err)
		} else {
			b.RecordSuccess()
		}
	}
}

// awaitNextProbe pauses, and reports whether a probe is still needed. The pause leaves most of Delay for
// the probe's answer.
func (b *Breaker) awaitNextProbe(lastStart time.Time) bool {
	_ = backoff.Sleep(b.tasks.Context(), b.cfg.Delay/10-time.Since(lastStart))
	b.mu.Lock()
	defer b.mu.Unlock()
	b.probing = b.failing && b.tasks.Context().Err() == nil
	return b.probing
}
