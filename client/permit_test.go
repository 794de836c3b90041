package client_test

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/client/rltest"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

const workers = "name: workers\nlimits: [{algorithm: concurrency, max: 1}]"

func TestRepeatedAcquireRenewsThePermit(t *testing.T) {
	store := rltest.New(t, workers)
	c := store.Client()
	acquire := func(opts ...client.TakeOption) (*client.Permit, error) {
		return c.Acquire(t.Context(), "workers", "k", append(opts, client.TTL(10*time.Second))...)
	}
	for range 3 {
		if p, err := acquire(client.RequestID("a")); err != nil || !p.Allowed {
			t.Fatalf("got %+v, %v; want it allowed", p, err)
		}
		store.Advance(9 * time.Second)
	}
	if p, err := acquire(); err != nil || p.Allowed {
		t.Errorf("somebody else got the permit: %+v, %v", p, err)
	}
	store.Advance(time.Second)
	if p, err := acquire(client.RequestID("a")); !errors.Is(err, client.ErrAlreadySettled) {
		t.Errorf("after it has expired: got %+v, %v; want ErrAlreadySettled", p, err)
	}
}

// keepPermit acquires a permit with a TTL of an hour, and keeps it alive.
func keepPermit(t *testing.T, c *client.Client) (_ *client.Permit, held context.Context) {
	t.Helper()
	p, err := c.Acquire(t.Context(), "workers", "k", client.TTL(time.Hour))
	testutil.Must(t, err)
	held, stop := p.KeepAlive(t.Context())
	t.Cleanup(stop)
	synctest.Wait()
	return p, held
}

// KeepAlive renews a permit. When the holder is gone, the permit expires.
func TestAPermitLivesAsLongAsItsHolder(t *testing.T) {
	withStore(t, workers, func(t *testing.T, store *rltest.Store) {
		const ttl = time.Minute
		c := store.Client()
		acquire := func() *client.Permit {
			p, err := c.Acquire(t.Context(), "workers", "k", client.TTL(ttl))
			testutil.Must(t, err)
			return p
		}
		first := acquire()
		held, stop := first.KeepAlive(t.Context())
		for range 100 {
			time.Sleep(ttl / 10)
			testutil.Equal(t, "a second permit while the first is kept alive", acquire().Allowed, false)
		}
		testutil.Must(t, held.Err())

		stop()
		time.Sleep(ttl + time.Second)
		testutil.Equal(t, "a second permit after the first has expired", acquire().Allowed, true)
		testutil.ErrorIs(t, "renewing an expired permit", first.Renew(t.Context(), ttl), client.ErrAlreadySettled)
		held, _ = first.KeepAlive(t.Context())
		<-held.Done()
		testutil.ErrorIs(t, "the cause", context.Cause(held), client.ErrPermitLost)
	})
}

func TestCloseEndsKeepAlive(t *testing.T) {
	withStore(t, workers, func(t *testing.T, store *rltest.Store) {
		c := store.Client()
		_, held := keepPermit(t, c)
		c.Close()
		if err := context.Cause(held); !errors.Is(err, client.ErrPermitLost) || !errors.Is(err, client.ErrClosed) {
			t.Errorf("after Close: got %v, want ErrPermitLost and ErrClosed", err)
		}
	})
}

func TestReleaseEndsKeepAlive(t *testing.T) {
	withStore(t, workers, func(t *testing.T, store *rltest.Store) {
		p, held := keepPermit(t, store.Client())
		testutil.Must(t, p.Release(held))
		synctest.Wait()
		testutil.ErrorIs(t, "the cause", context.Cause(held), client.ErrPermitLost)
		testutil.Equal(t, "its text", context.Cause(held).Error(), "the permit can no longer be used: it was released")
	})
}

func TestKeepAliveNoticesAShorterTTL(t *testing.T) {
	withStore(t, workers, func(t *testing.T, store *rltest.Store) {
		c := store.Client()
		p, held := keepPermit(t, c)
		testutil.Must(t, p.Renew(t.Context(), time.Second))
		time.Sleep(2 * time.Second)
		if other, err := c.Acquire(t.Context(), "workers", "k"); err != nil || other.Allowed || held.Err() != nil {
			t.Errorf("got %+v, %v; want a denial while the first permit is held (%v)", other, err, context.Cause(held))
		}
	})
}

func TestKeepAliveAssumesThatAnUnansweredRenewalShortenedTheTTL(t *testing.T) {
	withStore(t, workers, func(t *testing.T, store *rltest.Store) {
		p, held := keepPermit(t, store.Client(client.WithTimeout(2*time.Second)))
		store.SetOutage(rltest.NoAnswer)
		if err := p.Renew(t.Context(), time.Second); !errors.Is(err, client.ErrOutcomeUnknown) {
			t.Fatalf("got %v, want ErrOutcomeUnknown", err)
		}
		if err := context.Cause(held); !errors.Is(err, client.ErrPermitLost) {
			t.Errorf("got %v, want ErrPermitLost", err)
		}
	})
}

// Otherwise, the client could believe in a long renewal although the cluster has applied a short one after it.
func TestRenewalsOfAPermitTakeTurns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := rltest.New(t, "{name: jobs, limits: [{algorithm: concurrency, max: 1}]}")
		p, err := store.Client(client.WithTimeout(time.Second)).Acquire(t.Context(), "jobs", "k")
		testutil.Must(t, err)
		store.SetOutage(rltest.NoLeader)
		go p.Renew(longDeadline(t), time.Minute)
		synctest.Wait()
		start := time.Now()
		err = p.Renew(t.Context(), time.Second)
		if _, sent := errors.AsType[*api.Problem](err); sent || !errors.Is(err, client.ErrUnavailable) {
			t.Errorf("got %v, want a timeout before the renewal is sent", err)
		}
		testutil.Equal(t, "wait", time.Since(start), time.Second)
	})
}

func TestWorkUnderADeniedPermitIsCanceledAtOnce(t *testing.T) {
	withStore(t, workers, func(t *testing.T, store *rltest.Store) {
		c := store.Client()
		keepPermit(t, c)
		denied, held := keepPermit(t, c)
		wantError(t, "KeepAlive", context.Cause(held), client.ErrPermitLost, client.ErrInvalidRequest)
		testutil.Contains(t, "Release", fmt.Sprint(denied.Release(t.Context())), "the permit was denied")
	})
}
