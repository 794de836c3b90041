//go:build hosts

package hosts

import (
	"context"
	"crypto/tls"
	"errors"
	"sync"
	"testing"
	"time"

	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/internal/security/certs"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/internal/util/poll"
)

// burst is the size of the caller's bucket, which gets back one token a year.
const burst = 1_000_000

// caller is a service that takes one token after another until the test ends, and counts what it is told.
type caller struct {
	mu        sync.Mutex
	confirmed int64
	unknown   int64 // takes that may have been applied
	charged   int64 // by the last confirmed take's response
	failures  []error
}

func startCaller(t *testing.T, o *operator) *caller {
	o.mustRun(t, o.exports+
		"echo '{name: counted, limits: [{rate: 1, per: 8760h, burst: 1000000}]}' | rlstore policy apply -f -")
	roots, err := certs.LoadPool(o.root + "/root/certs/ca/ca.crt")
	testutil.Must(t, err)
	store, err := client.New([]string{"https://10.0.0.1:8101", "https://10.0.0.2:8101", "https://10.0.0.3:8101"},
		client.WithTLS(&tls.Config{RootCAs: roots}), client.WithTokenFile(o.root+"/root/checkout.token"),
		client.WithTimeout(15*time.Second)) // for a busy machine
	testutil.Must(t, err)
	c := new(caller)
	var running sync.WaitGroup
	running.Go(func() {
		poll.Every(t.Context(), 10*time.Millisecond, func(ctx context.Context) {
			c.record(store.Take(ctx, "counted", "key", 1))
		})
	})
	t.Cleanup(func() {
		running.Wait()
		store.Close()
	})
	c.waitForTakes(t)
	return c
}

func (c *caller) record(d client.Decision, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if err == nil && !d.Allowed {
		err = errors.New("denied")
	}
	if errors.Is(err, client.ErrOutcomeUnknown) {
		c.unknown++
	}
	if err != nil {
		c.failures = append(c.failures, err)
		return
	}
	c.confirmed++
	c.charged = burst - d.Remaining
}

func (c *caller) confirmedTakes() int64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.confirmed
}

// waitForTakes waits until 100 more takes have been confirmed, which lasts at least a second.
func (c *caller) waitForTakes(t *testing.T) {
	t.Helper()
	goal := c.confirmedTakes() + 100
	testutil.Eventually(t, "takes work", func() bool { return c.confirmedTakes() >= goal })
}

// wantEveryTakeCounted checks that takes work, that none has failed so far, and that each was charged once.
func (c *caller) wantEveryTakeCounted(t *testing.T, after string) {
	t.Helper()
	c.waitForTakes(t)
	c.mu.Lock()
	defer c.mu.Unlock()
	t.Logf("after %s: %d takes confirmed, %d charged, %d failed", after, c.confirmed, c.charged, len(c.failures))
	if len(c.failures) > 0 || c.charged != c.confirmed {
		t.Fatalf("after %s, takes have failed or were miscounted: %v", after, errors.Join(c.failures...))
	}
}

// wantAtMostLost checks that takes work again after an outage, and that it has lost at most this many.
func (c *caller) wantAtMostLost(t *testing.T, lost int64) {
	t.Helper()
	c.waitForTakes(t)
	c.mu.Lock()
	defer c.mu.Unlock()
	t.Logf("after the outage: %d takes confirmed, %d unknown, %d charged", c.confirmed, c.unknown, c.charged)
	testutil.Between(t, "the takes charged", c.charged, c.confirmed-lost, c.confirmed+c.unknown)
}
