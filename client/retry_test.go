package client_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/internal/testutil"
	"github.com/rlstore/rlstore/internal/wire"
)

// The client gets the stored reply to its first attempt, which says that nothing was applied. So it must
// send the take again as a new one.
func TestStoredRefusalIsRetried(t *testing.T) {
	f := newFake(t, 3, 1)
	f.full = true
	f.inject(func(int, *wire.Batch) *fault {
		return &fault{loseReply: f.batchCount() == 1, then: func() { f.locked(func() { f.full = false }) }}
	})
	expectAllowed(t, f.client(t), "k")
	if n := f.spent("k"); n != 1 {
		t.Errorf("charged %d, want 1", n)
	}
}

func TestRetriedTakeIsChargedOnce(t *testing.T) {
	faults := map[string]fault{"lost reply": {loseReply: true}, "lost request": {loseRequest: true}}
	for _, code := range []api.Code{
		api.OutcomeUnknown, api.Internal, api.Overloaded, api.Draining, api.NoLeader, api.NotLeader, api.TooManyRequests,
	} {
		faults[string(code)] = fault{problem: api.NewProblem(code, "not now")}
	}
	for name, ft := range faults {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := newInMemoryFake(t, 1, 1)
				f.inject(func(int, *wire.Batch) *fault {
					if f.batchCount() <= 3 {
						return &ft
					}
					return nil
				})
				expectAllowed(t, f.client(t), "k")
				testutil.Equal(t, "attempts", f.batchCount(), 4)
				testutil.Equal(t, "charged", f.spent("k"), 1)
			})
		})
	}
}

func TestRetryAfterIsObeyed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newInMemoryFake(t, 2, 1)
		c := f.client(t)
		var attempts atomic.Int32
		f.inject(func(int, *wire.Batch) *fault {
			if attempts.Add(1) > 1 {
				return nil
			}
			p := api.NewProblem(api.Overloaded, "not now")
			p.RetryAfter = time.Second
			return &fault{problem: p}
		})
		start := time.Now()
		expectAllowed(t, c, "k")
		if d := time.Since(start); d < time.Second {
			t.Errorf("tried again after %v, the store asked for 1s", d)
		}
	})
}

func TestFailingBatchDoesNotBlockOthers(t *testing.T) {
	f := newFake(t, 1, 1)
	c := f.client(t)
	expectAllowed(t, c, "k")
	var refused atomic.Int32
	f.inject(func(_ int, b *wire.Batch) *fault {
		if op, _, _ := wire.DecodeOp(b.Ops); op.Key != "stuck" {
			return nil
		}
		refused.Add(1)
		p := api.NewProblem(api.Overloaded, "not now")
		p.RetryAfter = 30 * time.Second
		return &fault{problem: p}
	})
	ctx, cancel := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	wg.Go(func() {
		if _, err := c.Take(ctx, "api", "stuck", 1); !errors.Is(err, client.ErrUnavailable) {
			t.Errorf("got %v, want ErrUnavailable", err)
		}
	})
	testutil.Eventually(t, "the refusal", func() bool { return refused.Load() == 1 && !client.Sending(c) })
	for range 10 {
		expectAllowed(t, c, "k")
	}
	cancel()
	wg.Wait()
}

// Under many kinds of faults, each allowed take is charged once. Of the failed ones, only those with
// an unknown outcome may be charged.
func TestChargesAddUpUnderFaults(t *testing.T) {
	seed := testutil.Seed(t)
	f := newFake(t, 3, 4)
	c := f.client(t, client.WithTimeout(2*time.Second))
	var mu sync.Mutex
	rnd := rand.New(rand.NewPCG(seed, 1))
	randN := func(n int) int {
		mu.Lock()
		defer mu.Unlock()
		return rnd.IntN(n)
	}
	f.inject(func(_ int, b *wire.Batch) *fault {
		switch randN(16) {
		case 0:
			return &fault{loseReply: true}
		case 1:
			return &fault{loseRequest: true}
		case 2:
			return &fault{problem: api.NewProblem(api.OutcomeUnknown, "lost")}
		case 3:
			return &fault{problem: api.NewProblem(api.NoLeader, "lost")}
		case 4:
			return &fault{problem: api.NewProblem(api.Overloaded, "busy")}
		case 5:
			wait := make(chan struct{})
			time.AfterFunc(time.Duration(randN(20))*time.Millisecond, func() { close(wait) })
			return &fault{wait: wait, loseReply: randN(2) == 0}
		case 6:
			f.setLeader(uint32(1+randN(4)), randN(3))
		}
		return nil
	})
	const callers, takes = 24, 40
	var wg sync.WaitGroup
	for g := range callers {
		wg.Go(func() {
			key := fmt.Sprintf("caller:%d", g)
			var allowed, unknown int64
			count := func(d client.Decision, err error) {
				switch {
				case err == nil && d.Allowed:
					allowed++
				case errors.Is(err, client.ErrOutcomeUnknown):
					unknown++
				case !errors.Is(err, client.ErrUnavailable):
					t.Errorf("got %+v, %v; want success, ErrUnavailable or ErrOutcomeUnknown", d, err)
				}
			}
			for i := range takes {
				ctx, cancel := context.Background(), context.CancelFunc(func() {})
				if randN(3) == 0 {
					ctx, cancel = context.WithTimeout(ctx, time.Duration(randN(15))*time.Millisecond)
				}
				if i%4 == 0 {
					rs, err := c.TakeBatch(ctx, []client.Request{{Policy: "api", Key: key}, {Policy: "api", Key: key}})
					if err != nil {
						count(client.Decision{}, err)
					}
					for _, r := range rs {
						count(r.Decision, r.Err)
					}
				} else {
					count(c.Take(ctx, "api", key, 1))
				}
				cancel()
			}
			if n := f.spent(key); n < allowed || n > allowed+unknown {
				t.Errorf("%s: charged %d; %d were allowed and %d are unknown", key, n, allowed, unknown)
			}
		})
	}
	wg.Wait()
	testutil.Eventually(t, "the last batches", func() bool { return client.Waiting(c) == 0 })
}

func TestStaleSessionIsReplaced(t *testing.T) {
	f := newFake(t, 1, 1)
	c := f.client(t)
	expectAllowed(t, c, "k")
	f.locked(func() {
		for _, s := range f.shards[1].sessions {
			s.acked = 1000
		}
	})
	expectAllowed(t, c, "k")
	expectAllowed(t, c, "k")
	f.locked(func() {
		if n := len(f.shards[1].sessions); n != 2 {
			t.Errorf("%d sessions, want a second one", n)
		}
	})
}

func TestStaleSessionAfterALostReplyLeavesTheOutcomeUnknown(t *testing.T) {
	f := newFake(t, 1, 1)
	c := f.client(t)
	var attempts atomic.Int32
	f.inject(func(int, *wire.Batch) *fault {
		if attempts.Add(1) == 1 {
			return &fault{loseReply: true}
		}
		return &fault{problem: api.NewProblem(api.SessionStale, "the session has acknowledged it")}
	})
	_, err := c.Take(longDeadline(t), "api", "k", 1)
	if !errors.Is(err, client.ErrOutcomeUnknown) || errors.Is(err, client.ErrRequestIDReused) {
		t.Errorf("got %v, want ErrOutcomeUnknown, not ErrRequestIDReused", err)
	}
}

func TestRefusedOperationsBackOffAndKeepTheirReason(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newInMemoryFake(t, 1, 1)
		f.full = true
		_, err := f.client(t, client.WithTimeout(time.Second)).Take(t.Context(), "api", "k", 1)
		if !errors.Is(err, client.ErrUnavailable) || api.AsProblem(err).Code != api.Overloaded {
			t.Errorf("got %v, want ErrUnavailable with the problem overloaded", err)
		}
		f.locked(func() {
			if f.batches > 15 || f.refreshes != 1 {
				t.Errorf("got %d batches and %d refreshes in 1s, want at most 15 and 1", f.batches, f.refreshes)
			}
		})
	})
}
