package client_test

import (
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/client/rltest"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

func hourly(algorithm string, rate int64) api.Limit {
	return api.Limit{Algorithm: algorithm, Rate: rate, Per: api.Duration(time.Hour)}
}

func TestOnlyNamedInlineLimitsKeepTheirCount(t *testing.T) {
	c := rltest.New(t, "").Client()
	for _, algorithm := range []string{"token_bucket", "fixed_window", "sliding_window", "first_use_window"} {
		for _, tc := range []struct{ name, want string }{
			{"api", "[100 0 0 20]"}, {"login", "[100 0 0 20]"}, {"", "[100 50 49 120]"},
		} {
			var allowed []int
			for i, rate := range []int64{100, 50, 49, 120} {
				allowed = append(allowed, 0)
				for range 130 {
					request := client.Request{Name: tc.name, Key: algorithm, Limits: []api.Limit{hourly(algorithm, rate)}}
					results, err := c.TakeBatch(t.Context(), []client.Request{request})
					testutil.Must(t, err)
					testutil.Must(t, results[0].Err)
					if results[0].Allowed {
						allowed[i]++
					}
				}
			}
			testutil.Equal(t, algorithm+" named "+tc.name, fmt.Sprint(allowed), tc.want)
		}
	}
}

func TestEveryCallWithANameReachesTheSameBucket(t *testing.T) {
	withStore(t, "", func(t *testing.T, store *rltest.Store) {
		c, ctx := store.Client(), t.Context()
		limit := func(rate int64) client.TakeOption { return client.NamedInline("api", hourly("fixed_window", rate)) }
		wantLeft := func(what string, want int64) {
			t.Helper()
			state, err := c.Peek(ctx, "", "k", limit(100))
			testutil.Must(t, err)
			testutil.Equal(t, "the tokens after "+what, state.Remaining, want)
		}
		d, err := c.Take(ctx, "", "k", 10, limit(50))
		testutil.Must(t, err)
		wantLeft("a take", 90)
		testutil.Must(t, c.Refund(ctx, d))
		wantLeft("its refund", 100)
		_, err = c.Reserve(ctx, "", "k", 60, limit(70), client.TTL(time.Hour))
		testutil.Must(t, err)
		second, err := c.Reserve(ctx, "", "k", 60, limit(80), client.MaxWait(3*time.Second)) // it peeks at what is held
		testutil.Must(t, err)
		testutil.Equal(t, "the second reservation is allowed", second.Allowed, false)
		wantLeft("a reservation", 40)
		testutil.Must(t, c.Reset(ctx, "", "k", limit(5), client.EraseUsage()))
		wantLeft("a reset", 100)
	})
}

func TestConcurrentInlineTakesShareBatchesAndFailOneByOne(t *testing.T) {
	withWired(t, true, func(t *testing.T, w *wired) {
		w.delayCommits(func(uint32) time.Duration { return time.Millisecond })
		c := w.client()
		wantAllowed(t, c.Client, "k")
		before := c.requests.Load()
		var callers sync.WaitGroup
		for i := range int64(400) {
			callers.Go(func() {
				limit := hourly("", 1+i)
				policy, opts := "", []client.TakeOption{client.Inline(limit)}
				switch i % 4 {
				case 1:
					opts[0] = client.NamedInline("api", limit)
				case 2:
					opts[0] = client.NamedInline("Not a name", limit)
				case 3:
					policy, opts = "api", nil
				}
				d, err := c.Take(t.Context(), policy, fmt.Sprint("{k}", i), 1, opts...)
				if isValid := i%4 != 2; d.Allowed != isValid || (err == nil) != isValid {
					t.Errorf("take %d: got allowed=%t, %v", i, d.Allowed, err)
				}
			})
		}
		callers.Wait()
		testutil.Between(t, "the requests", c.requests.Load()-before, 3, 40)
	})
}
