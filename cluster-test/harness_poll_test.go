package clustertest

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/poll"
)

// waitTimeout is how long tests wait for anything. It is long, so that no test fails because the
// machine is slow.
const waitTimeout = 2 * time.Minute

// eventually polls until f returns nil. After waitTimeout, it fails the test with f's last error.
func eventually(t testing.TB, what string, f func() error) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
	defer cancel()
	var err error
	if poll.Until(ctx, 20*time.Millisecond, func() bool { err = f(); return err == nil }) != nil {
		t.Fatalf("waited %v until %s: %v", waitTimeout, what, err)
	}
}

// waitUntil is like eventually, for a condition without an error to report.
func waitUntil(t testing.TB, what string, done func() bool) {
	t.Helper()
	eventually(t, what, func() error {
		if !done() {
			return errNotYet
		}
		return nil
	})
}

// outage sleeps to let a fault last for d. To wait for a condition, use eventually.
func outage(d time.Duration) { time.Sleep(d) }

var errNotYet = errors.New("not yet")

// retry repeats f while it fails with a retryable problem. On a slow machine, a shard can lose its
// leader at any time.
func retry(f func() error) error {
	deadline := time.Now().Add(waitTimeout)
	for {
		err := f()
		var p *api.Problem
		if !errors.As(err, &p) || !p.Retryable || time.Now().After(deadline) {
			return err
		}
		time.Sleep(10 * time.Millisecond)
	}
}
