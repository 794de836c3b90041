// Package overload keeps a process responsive while callers send more requests than it can handle.
//
// Most HTTP and Redis clients open another connection for each pending request. A process that accepted them all would
// spend its time on handshakes and on callers that have already given up. A [Monitor] therefore detects sustained CPU
// starvation, and its listeners then close new connections from addresses that already have many. See
// docs/decisions/0049.
package overload

import (
	"context"
	"log/slog"
	"net/http"
	"os"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"
	"golang.org/x/time/rate"
)

const (
	// A probe is late if it waits for longer than a tick.
	tick = 25 * time.Millisecond
	// maxTick is the most that one tick counts for, so that a freeze is no overload. It exceeds the 100 ms for which
	// Linux may throttle a container.
	maxTick = 150 * time.Millisecond

	// Strain grows with the time in which probes are late, and otherwise falls at half that pace. The process is
	// overloaded while its strain has reached its patience, which outlasts a spike.
	longPatience = 4 * time.Second
	// Once manyHangUps callers have left without their answers, more patience would only let the backlog grow.
	shortPatience = 750 * time.Millisecond
	manyHangUps   = 64
	// Strain exceeds the patience by at most this, so an overload ends two seconds after the last late probe.
	maxExcess = time.Second

	warnFor = time.Minute
)

const advice = "see RlstoreOverloaded in docs/runbooks.md"

// Monitor measures how long bytes that have arrived wait until the process reads them. Requests that wait for a leader
// or a disk don't add to that. It is safe for concurrent use.
type Monitor struct {
	logger               *slog.Logger
	overloadLog, shedLog rate.Sometimes
	seconds, shed        prometheus.Counter
	probeDue             chan struct{} // capacity 1

	mu           sync.Mutex
	strain       time.Duration
	hangUps      int // since strain was 0
	overloadedAt time.Time
}

// NewMonitor returns a monitor that reports no overload until it runs.
func NewMonitor(r prometheus.Registerer, logger *slog.Logger) *Monitor {
	return &Monitor{
		logger:   logger,
		probeDue: make(chan struct{}, 1),
		seconds: promauto.With(r).NewCounter(prometheus.CounterOpts{
			Name: "rlstore_overloaded_seconds_total",
			Help: "Time during which requests kept waiting for a CPU. A rate near 1 means sustained overload.",
		}),
		shed: promauto.With(r).NewCounter(prometheus.CounterOpts{
			Name: "rlstore_connections_shed_total",
			Help: "New connections closed during overload to keep existing connections responsive.",
		}),
		overloadLog: rate.Sometimes{Interval: time.Minute},
		shedLog:     rate.Sometimes{Interval: time.Minute},
	}
}

// Run measures until ctx ends.
//
// A probe is a byte in a pipe, which queues behind the input of all connections. A timer would skip that queue, and
// Go's metrics of the scheduler miss the input that still waits in the kernel.
func (m *Monitor) Run(ctx context.Context) {
	r, w, err := os.Pipe()
	if err != nil {
		m.logger.Error("cannot watch for overload, so a flood can stop this process; restart it", "error", err)
		return
	}
	defer r.Close()
	defer w.Close()
	arrived := make(chan time.Time, 1)
	go func() {
		for probe := make([]byte, 1); ; arrived <- time.Now() {
			if _, err := r.Read(probe); err != nil {
				return
			}
		}
	}()
	m.watch(ctx, func() { w.Write([]byte{0}) }, arrived)
}

// watch sends one probe at a time, but none while the process is idle.
func (m *Monitor) watch(ctx context.Context, send func(), arrived <-chan time.Time) {
	for {
		select {
		case <-m.probeDue:
			sent := time.Now()
			send()
			m.await(sent, arrived)
		case <-ctx.Done():
			return
		}
	}
}

// await records each tick until the probe has arrived.
func (m *Monitor) await(sent time.Time, arrived <-chan time.Time) {
	for {
		start := time.Now()
		time.Sleep(tick)
		elapsed := time.Since(start)
		select {
		case at := <-arrived:
			m.record(elapsed, at.Sub(sent) > tick)
			return
		default:
			m.record(elapsed, true)
		}
	}
}

func (m *Monitor) record(elapsed time.Duration, isLate bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	elapsed = min(elapsed, maxTick)
	if isLate {
		m.strain += elapsed
	} else {
		m.strain -= elapsed / 2
	}
	if m.strain <= 0 {
		m.strain = 0
		m.hangUps = 0
		return
	}
	m.strain = min(m.strain, m.patience()+maxExcess)
	m.wake() // or the strain would outlast the traffic
	if m.strain >= m.patience() {
		m.overloadedAt = time.Now()
		m.seconds.Add(elapsed.Seconds())
		m.overloadLog.Do(func() { m.logger.Warn("overloaded: requests keep waiting for a CPU; " + advice) })
	}
}

// patience needs m.mu.
func (m *Monitor) patience() time.Duration {
	if m.hangUps >= manyHangUps {
		return shortPatience
	}
	return longPatience
}

// wake asks for another probe. While one is due already, it takes no lock.
func (m *Monitor) wake() {
	select {
	case m.probeDue <- struct{}{}:
	default:
	}
}

func (m *Monitor) isOverloaded() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.strain >= m.patience()
}

// CountHangUps wraps a handler, to tell the monitor of callers who leave before they have their answer.
func (m *Monitor) CountHangUps(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		next.ServeHTTP(w, r)
		if r.Context().Err() == context.Canceled {
			m.mu.Lock()
			defer m.mu.Unlock()
			m.hangUps++
		}
	})
}

// Warnings says if the process was overloaded in the last minute.
func (m *Monitor) Warnings() []string {
	m.mu.Lock()
	defer m.mu.Unlock()
	if time.Since(m.overloadedAt) > warnFor {
		return nil
	}
	return []string{"requests kept waiting for a CPU in the last minute, so some may get no decision; " + advice}
}
