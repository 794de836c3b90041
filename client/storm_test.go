package client_test

import (
	"context"
	"errors"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

// crowd is clients that take at random times, with a deadline of a second. The first few are busy.
type crowd struct {
	clients                  []*wiredClient
	allowed, unknown, failed atomic.Int64
	stop                     func()
}

var crowdKeys = []string{keyIn(1), keyIn(2), keyIn(3)}

func startCrowd(t *testing.T, seed uint64, newClient func(...client.Option) *wiredClient) *crowd {
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	cr := &crowd{stop: func() { cancel(); running.Wait() }}
	for i := range 100 {
		c, random, gap := newClient(), rand.New(rand.NewPCG(seed, uint64(i))), 4*time.Second
		if i < 2 {
			gap = 10 * time.Millisecond
		}
		cr.clients = append(cr.clients, c)
		running.Go(func() {
			for ctx.Err() == nil {
				key := crowdKeys[random.IntN(len(crowdKeys))]
				running.Go(func() { cr.record(takeWithin(time.Second, c.Client, key)) })
				time.Sleep(time.Duration(random.Int64N(int64(2 * gap))))
			}
		})
	}
	return cr
}

func (cr *crowd) record(err error) {
	switch {
	case err == nil:
		cr.allowed.Add(1)
	case errors.Is(err, client.ErrOutcomeUnknown):
		cr.unknown.Add(1)
	default:
		cr.failed.Add(1)
	}
}

// cost is the most that any client has caused in a period.
type cost struct {
	open      int64 // connections at once
	opened    int64 // new connections
	perSecond int64 // requests
}

// watch lets the crowd run for a while. It also returns how many takes have failed.
func (cr *crowd) watch(d time.Duration) (worst cost, failed int64) {
	failed = -cr.unknown.Load() - cr.failed.Load()
	for _, c := range cr.clients {
		c.opened.Store(0)
		c.requests.Store(0)
		c.mostOpen.Store(c.open.Load())
	}
	time.Sleep(d)
	for _, c := range cr.clients {
		worst.open = max(worst.open, c.mostOpen.Load())
		worst.opened = max(worst.opened, c.opened.Load())
		worst.perSecond = max(worst.perSecond, c.requests.Load()/int64(d/time.Second))
	}
	return worst, failed + cr.unknown.Load() + cr.failed.Load()
}

func TestAnIdleClientProbesSlowlyButNoticesTheEndOfAnOutage(t *testing.T) {
	withBothNodes(t, func(t *testing.T, w *wired) {
		c := w.client()
		wantAllowed(t, c.Client, "k")
		w.leader.Store(-1)
		w.nodes[0].server.Close()
		w.nodes[1].server.Close()
		for _, key := range crowdKeys {
			go c.Take(t.Context(), "api", key, 1)
		}
		time.Sleep(5 * time.Second)
		c.requests.Store(0)
		w.nodes[2].reports.Store(0)
		time.Sleep(20 * time.Second)
		testutil.Between(t, "requests in 20 s", c.requests.Load(), 3*20_000/450, 200)
		testutil.Between(t, "of those, for routes", w.nodes[2].reports.Load(), 3, 15)

		time.Sleep(rand.N(5 * time.Second))
		w.leader.Store(2)
		time.Sleep(500 * time.Millisecond)
		for _, key := range crowdKeys {
			wantAllowed(t, c.Client, key)
		}
	})
}

func TestAThousandClientsWithOneTokenStayWithinTheirQuotaInAStall(t *testing.T) {
	withWired(t, true, func(t *testing.T, w *wired) {
		w.addToken("shared")
		var clients []*wiredClient
		for range 1000 {
			clients = append(clients, w.clientOf(wiredURLs[:1], client.WithToken("shared")))
			wantAllowed(t, clients[len(clients)-1].Client, "k")
		}
		w.delayCommits(func(uint32) time.Duration { return 200 * time.Millisecond })
		var takes sync.WaitGroup
		for _, c := range clients {
			for _, key := range crowdKeys {
				takes.Go(func() { wantError(t, "a take", takeWithin(time.Second, c.Client, key)) })
			}
		}
		takes.Wait()
	})
}

// impatient is a context that ends as soon as a call begins to wait.
type impatient struct {
	context.Context
	cancel context.CancelFunc
}

func (c impatient) Done() <-chan struct{} {
	c.cancel()
	return c.Context.Done()
}

// When many servers start at once, connecting can use up a take's time. Then the breaker's probe is the first thing
// that a shard answers. Whether the take still gets out is up to the scheduler, so this needs several clients.
func TestAClientWorksAfterItsFirstTakeHasEndedUnsent(t *testing.T) {
	withWired(t, true, func(t *testing.T, w *wired) {
		w.delayCommits(func(uint32) time.Duration { return 5 * time.Millisecond }) // so that batches overlap
		unsent := 0
		for range 50 {
			c := w.client()
			wantAllowed(t, c.Client, keyIn(1))
			ctx, cancel := context.WithCancel(t.Context())
			if _, err := c.Take(impatient{ctx, cancel}, "api", keyIn(2), 1); errors.Is(err, client.ErrUnavailable) {
				unsent++
			}
			time.Sleep(time.Minute)
			wantError(t, "the next take", takeWithin(time.Second, c.Client, keyIn(2)))
		}
		testutil.Between(t, "first takes that ended unsent", unsent, 1, 50)
	})
}
