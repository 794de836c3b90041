//go:build check

package clustertest

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

// Callers commit reservations with a higher or lower cost, cancel them, or leave them open. The
// bucket loses exactly what was committed or is still reserved.
func TestReservationsAreExactWhileTheLeaderIsKilled(t *testing.T) {
	seed := testutil.Seed(t)
	c := sharedCluster(t)
	const burst = 1_000_000
	p := c.putTokens(t, burst)
	cl := c.client(t)
	const callers, rounds = 20, 20
	var committed, outstanding atomic.Int64
	c.whileTheLeaderIsKilled(t, "k", callers, callers*rounds/2, func(i int, progress func()) error {
		r := rand.New(rand.NewPCG(seed, uint64(i)))
		ctx := context.Background()
		for range rounds {
			h, err := cl.Reserve(ctx, p.Name, "k", 10+r.Int64N(50), client.TTL(24*time.Hour))
			if err != nil || !h.Allowed {
				return fmt.Errorf("reserve: %+v, %w", h, err)
			}
			progress()
			var s client.Settlement
			var cost int64
			switch r.IntN(4) {
			case 0:
				outstanding.Add(h.Cost)
				continue
			case 1:
				s, err = h.Cancel(ctx)
			default:
				cost = r.Int64N(100)
				s, err = h.Commit(ctx, cost)
			}
			if err != nil {
				return fmt.Errorf("settle %s: %w", h.ID, err)
			}
			if s.Committed != cost || s.Committed != h.Cost-s.Refunded+s.Charged {
				return fmt.Errorf("a reservation of %d was settled at %d: %+v", h.Cost, cost, s)
			}
			committed.Add(s.Committed)
			if r.IntN(3) == 0 { // a settled reservation can't change
				other, err := cl.Reservation(h.ID)
				if err != nil {
					return err
				}
				if _, err := other.Commit(ctx, cost+1); !errors.Is(err, client.ErrAlreadySettled) {
					return fmt.Errorf("a second commit: %w", err)
				}
			}
		}
		return nil
	})
	for _, n := range c.nodes {
		n.wantLeft(t, p.Name, "k", burst-committed.Load()-outstanding.Load())
	}
}

// A permit counts as held from the moment Acquire returns until Release is called.
func TestPermitsNeverExceedTheLimitWhileTheLeaderIsKilled(t *testing.T) {
	c := sharedCluster(t)
	const maxPermits = 5
	name := unique("permits")
	limits := []api.Limit{{Name: "jobs", Algorithm: "concurrency", Max: maxPermits}}
	c.nodes[0].putPolicy(t, api.Policy{Name: name, Limits: limits})
	cl := c.client(t)
	var held, given, denied atomic.Int64
	c.whileTheLeaderIsKilled(t, "k", 20, 60, func(_ int, progress func()) error {
		ctx := context.Background()
		for acquired := 0; acquired < 10; {
			p, err := cl.Acquire(ctx, name, "k", client.TTL(time.Hour))
			if err != nil {
				return fmt.Errorf("acquire: %w", err)
			}
			if !p.Allowed {
				denied.Add(1)
				continue
			}
			acquired++
			given.Add(1)
			if n := held.Add(1); n > maxPermits {
				return fmt.Errorf("%d permits are held, but the limit is %d", n, maxPermits)
			}
			progress()
			if err := p.Renew(ctx, time.Hour); err != nil {
				return fmt.Errorf("renew: %w", err)
			}
			held.Add(-1)
			if err := p.Release(ctx); err != nil {
				return fmt.Errorf("release: %w", err)
			}
			if err := p.Renew(ctx, time.Hour); !errors.Is(err, client.ErrAlreadySettled) {
				return fmt.Errorf("renew of a released permit: %w", err)
			}
		}
		return nil
	})
	if given.Load() != 200 || denied.Load() == 0 {
		t.Errorf("%d permits were given, want 200; %d were denied, want some", given.Load(), denied.Load())
	}
	c.nodes[0].wantLeft(t, name, "k", maxPermits) // all were released
}
