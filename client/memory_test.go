package client_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/client/rltest"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

const modes = `
name: leased
limits: [{name: burst, rate: 1000000000, per: 1s}, {name: daily, rate: 1000000000, per: 1s}]
mode: leased
---
name: leased-single
limits: [{rate: 1000000000, per: 1s}]
mode: leased
---
name: soft
limits: [{name: burst, rate: 1000000000, per: 1s}, {name: daily, rate: 1000000000, per: 1s}]
mode: soft
---
name: leased-100
limits: [{rate: 100, per: 1s, burst: 100}]
mode: leased
---
name: leased-denying
limits: [{rate: 100, per: 1h}]
mode: leased
---
name: soft-denying
limits: [{rate: 100, per: 1h}]
mode: soft
---
name: strict
limits: [{rate: 100, per: 1s}]
`

// plainClient returns a client that uses the machine's clock, as in production.
func plainClient(tb testing.TB) *client.Client {
	store := rltest.New(tb, modes, rltest.Running())
	return newClient(tb, []string{"http://store"}, withTransport(store))
}

// warm takes tokens until the client serves them from memory.
func warm(tb testing.TB, c *client.Client, policy string) {
	for range 100_000 {
		if mustTake(tb, c, policy, "k").Source != "store" {
			return
		}
	}
	tb.Fatal("every take goes to the store")
}

func TestTakesFromMemoryDoNotAllocate(t *testing.T) {
	c := plainClient(t)
	for _, policy := range []string{"leased", "soft"} {
		warm(t, c, policy)
		// Lease renewals and syncs allocate, but with so many takes the average is 0.
		if n := testing.AllocsPerRun(20_000, func() {
			if d, err := c.Take(context.Background(), policy, "k", 1); err != nil || !d.Allowed {
				t.Fatalf("got %+v, %v; want it allowed", d, err)
			}
		}); n != 0 {
			t.Errorf("a take of policy %s allocates %v times, want 0", policy, n)
		}
	}
}

func benchTake(b *testing.B, policy string) {
	c := plainClient(b)
	warm(b, c, policy)
	b.ReportAllocs()
	b.ResetTimer()
	b.RunParallel(func(pb *testing.PB) {
		for pb.Next() {
			if d, err := c.Take(context.Background(), policy, "k", 1); err != nil || !d.Allowed {
				b.Errorf("got %+v, %v; want it allowed", d, err)
				return
			}
		}
	})
}

// BenchmarkHotKey times takes of one key from memory. The policies named "denying" allow almost none.
func BenchmarkHotKey(b *testing.B) {
	for _, policy := range []string{"leased-single", "soft", "leased-denying", "soft-denying"} {
		for _, goroutines := range []int{1, 64} {
			b.Run(fmt.Sprintf("%s/%d", policy, goroutines), func(b *testing.B) {
				c := plainClient(b)
				warm(b, c, policy)
				b.ReportAllocs()
				b.ResetTimer()
				var callers sync.WaitGroup
				for range goroutines {
					callers.Go(func() {
						for range b.N / goroutines {
							_, _ = c.Take(context.Background(), policy, "k", 1)
						}
					})
				}
				callers.Wait()
			})
		}
	}
}

func BenchmarkTakeLeased(b *testing.B)      { benchTake(b, "leased-single") }
func BenchmarkTakeLeasedOfTwo(b *testing.B) { benchTake(b, "leased") }
func BenchmarkTakeSoft(b *testing.B)        { benchTake(b, "soft") }

// Many goroutines of several clients share a bucket. They never get more tokens than it has, and most
// takes don't need the cluster.
func TestManyGoroutinesShareALease(t *testing.T) {
	store := rltest.New(t, modes) // time stands still, so there are only 100 tokens
	var allowed, fromStore atomic.Int64
	var wg sync.WaitGroup
	for range 3 {
		c := store.Client()
		for range 8 {
			wg.Go(func() {
				for range 200 {
					d, err := c.Take(t.Context(), "leased-100", "k", 1)
					if err != nil {
						t.Error(err)
						return
					}
					if d.Allowed {
						allowed.Add(1)
					}
					if d.Source == "store" {
						fromStore.Add(1)
					}
				}
			})
		}
	}
	wg.Wait()
	// A denied client does not notice at once that others return tokens.
	if n := allowed.Load(); n > 100 || n < 80 {
		t.Errorf("%d takes were allowed, want 80 to 100", n)
	}
	if n := fromStore.Load(); n > 3*8*3 {
		t.Errorf("%d of 4800 takes went to the store, want at most 3 per goroutine", n)
	}
}

// Close returns leases, charges what soft buckets have spent, and ends decisions from memory.
func TestCloseReturnsLeases(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := rltest.New(t, modes+"\n---\nname: soft-100\nlimits: [{rate: 100, per: 1s}]\nmode: soft\n")
		c, other := store.Client(), store.Client()
		for range 10 {
			for _, policy := range []string{"leased-100", "soft-100"} {
				if d, err := c.Take(t.Context(), policy, "k", 1); err != nil || !d.Allowed {
					t.Fatalf("got %+v, %v; want it allowed", d, err)
				}
			}
		}
		c.Close()
		for _, policy := range []string{"leased-100", "soft-100"} {
			testutil.Equal(t, policy+": left in the store", remaining(t, other, policy, "k"), 90)
			if _, err := c.Take(t.Context(), policy, "k", 1); !errors.Is(err, client.ErrClosed) {
				t.Errorf("a closed client: got %v, want ErrClosed", err)
			}
		}
	})
}

func TestCloseWithoutStoreTakesASecond(t *testing.T) {
	withStore(t, modes, func(t *testing.T, store *rltest.Store) {
		c := store.Client()
		warm(t, c, "leased-100")
		store.SetOutage(rltest.NoLeader)
		began := time.Now()
		c.Close()
		if d := time.Since(began); d > time.Second {
			t.Errorf("Close took %v, want at most 1s", d)
		}
	})
}

// An idle client returns its leases, and then sends nothing more.
func TestIdleClientSendsNothing(t *testing.T) {
	withStore(t, modes, func(t *testing.T, store *rltest.Store) {
		counting := &link{next: store}
		c := newClient(t, []string{"http://store"}, withTransport(counting))
		warm(t, c, "leased-100")
		warm(t, c, "soft")
		time.Sleep(time.Minute)
		before := counting.requests.Load()
		time.Sleep(time.Hour)
		if n := counting.requests.Load(); n != before {
			t.Errorf("%d requests in an idle hour, want 0", n-before)
		}
		if n := client.KeysInMemory(c); n != 0 {
			t.Errorf("%d keys are remembered, want 0", n)
		}
	})
}

// The number of requests for a hot key depends on the time, not on the number of takes.
func TestLeasesNeedFewRequests(t *testing.T) {
	withStore(t, modes, func(t *testing.T, store *rltest.Store) {
		counting := &link{next: store}
		c := newClient(t, []string{"http://store"}, withTransport(counting))
		warm(t, c, "leased-single")
		time.Sleep(10 * time.Millisecond)
		before := counting.requests.Load()
		const takes = 100_000
		for range takes {
			if d, err := c.Take(t.Context(), "leased-single", "k", 1); err != nil || !d.Allowed {
				t.Fatalf("got %+v, %v; want it allowed", d, err)
			}
			time.Sleep(200 * time.Microsecond) // 20 seconds, hence 16 horizons of 1.25 s
		}
		if n := counting.requests.Load() - before; n < 16 || n > 100 {
			t.Errorf("%d requests for %d takes in 20 seconds, want 16 to 100", n, takes)
		}
	})
}

func TestBatchUsesLeasesUnlessAtomic(t *testing.T) {
	store := rltest.New(t, modes)
	c := store.Client()
	warm(t, c, "leased-single")
	requests := []client.Request{
		{Policy: "leased-single", Key: "k"}, {Policy: "strict", Key: "k"}, {Policy: "leased-single", Key: "k", Cost: 2},
		{Policy: "none", Key: "k"}, {Policy: "leased-single", Key: "k", RequestID: "r"},
	}
	results, err := c.TakeBatch(t.Context(), requests)
	testutil.Must(t, err)
	for i, want := range []string{"lease", "store", "lease", "", "store"} {
		if results[i].Source != want || (results[i].Err != nil) != (i == 3) {
			t.Errorf("request %d: source %q, %v; want source %q", i, results[i].Source, results[i].Err, want)
		}
	}
	results, err = c.TakeBatch(t.Context(), requests[:3], client.Atomic())
	testutil.Must(t, err)
	for _, r := range results {
		if r.Source != "store" {
			t.Errorf("an atomic batch was decided from memory: %+v", r)
		}
	}
}

// A refund goes to the lease if the client still has it, else to the cluster.
func TestLeasedTakesCanBeRefunded(t *testing.T) {
	store := rltest.New(t, modes)
	c, other := store.Client(), store.Client()
	warm(t, c, "leased-100")
	var last client.Decision
	for {
		d := mustTake(t, c, "leased-100", "k")
		if !d.Allowed {
			break
		}
		last = d
	}
	testutil.Must(t, c.Refund(t.Context(), last))
	if d, err := c.Take(t.Context(), "leased-100", "k", 1); err != nil || !d.Allowed {
		t.Errorf("after the refund: got %+v, %v; want it allowed", d, err)
	}
	// The other client has no lease.
	testutil.Must(t, other.Refund(t.Context(), last))
	testutil.Equal(t, "left in the store", remaining(t, other, "leased-100", "k"), 1)
}

// If a policy becomes strict, the client notices this when its lease ends, or sooner.
func TestPolicyEditEndsLease(t *testing.T) {
	withStore(t, modes, func(t *testing.T, store *rltest.Store) {
		c := store.Client()
		warm(t, c, "leased-100")
		if _, err := c.PutPolicy(t.Context(), api.Policy{
			Name: "leased-100", Limits: []api.Limit{{Rate: 100, Per: api.Duration(time.Second)}}, Mode: "strict",
		}); err != nil {
			t.Fatal(err)
		}
		for began := time.Now(); ; time.Sleep(50 * time.Millisecond) {
			d := mustTake(t, c, "leased-100", "k")
			if d.Source == "store" && d.Mode == "strict" {
				break
			}
			if time.Since(began) > 5*time.Second {
				t.Fatalf("after a lease's life: got %+v, want a strict decision by the store", d)
			}
		}
		for range 20 {
			if d, err := c.Take(t.Context(), "leased-100", "k", 1); err != nil || d.Source != "store" {
				t.Fatalf("got %+v, %v; want a strict decision by the store", d, err)
			}
		}
	})
}

// A lease can still be spent after its policy was deleted.
func TestDeletedPolicyFailsAfterLease(t *testing.T) {
	withStore(t, modes, func(t *testing.T, store *rltest.Store) {
		c := store.Client()
		warm(t, c, "leased-100")
		testutil.Must(t, c.DeletePolicy(t.Context(), "leased-100"))
		for began := time.Now(); ; time.Sleep(50 * time.Millisecond) {
			d, err := c.Take(t.Context(), "leased-100", "k", 1)
			switch {
			case errors.Is(err, client.ErrUnknownPolicy):
				return
			case err != nil || d.Source != "lease":
				t.Fatalf("got %+v, %v; want a decision from the lease", d, err)
			case time.Since(began) > 5*time.Second:
				t.Fatalf("after a lease's life: got %+v, want ErrUnknownPolicy", d)
			}
		}
	})
}

// A take may wait for three leases that other callers spend, and then go to the cluster.
func TestTheTimeoutIncludesWaitingForLeases(t *testing.T) {
	for _, roundTrip := range []time.Duration{300 * time.Millisecond, 600 * time.Millisecond} {
		withStore(t, modes, func(t *testing.T, store *rltest.Store) {
			c := newClient(t, []string{"n0"}, withTransport(slow(store, roundTrip/2)), client.WithTimeout(time.Second))
			_, err := c.TakeBatch(longDeadline(t), slices.Repeat([]client.Request{{Policy: "leased-100", Key: "k"}}, 10))
			testutil.Must(t, err)
			start := time.Now()
			var wg sync.WaitGroup
			for range 500 {
				wg.Go(func() { c.Take(t.Context(), "leased-100", "k", 1) })
			}
			wg.Wait()
			testutil.Equal(t, "longest wait", time.Since(start), time.Second)
		})
	}
}

// Without faults, every leased token is either spent or returned, even with short leases and irregular
// takes.
func TestLeasesLoseNoTokens(t *testing.T) {
	seed := testutil.Seed(t)
	synctest.Test(t, func(t *testing.T) {
		const burst = 100_000 // refills by one token a day
		store := rltest.New(t, `
name: short
limits: [{rate: 1, per: 24h, burst: 100000}]
mode: leased
lease_ttl: 1s
`, rltest.Running())
		c := newClient(t, []string{"http://store"}, withTransport(slow(store, 20*time.Millisecond)))
		viaClient := func(key string) (allowed bool, source string) {
			d, err := c.Take(t.Context(), "short", key, 1)
			if err != nil {
				t.Error(err)
			}
			return d.Allowed, d.Source
		}
		viaNode := func(key string) (allowed bool, source string) {
			w := httptest.NewRecorder()
			body := strings.NewReader(`{"policy":"short","key":"` + key + `"}`)
			r := httptest.NewRequest(http.MethodPost, "/v1/take", body)
			r.Header.Set("Content-Type", api.MediaJSON)
			store.ServeHTTP(w, r)
			var d api.Decision
			if err := json.Unmarshal(w.Body.Bytes(), &d); err != nil || w.Code != http.StatusOK {
				t.Errorf("got %d %s (%v), want a decision", w.Code, w.Body, err)
			}
			return d.Allowed, d.Source
		}
		for holder, take := range map[string]func(string) (bool, string){"client": viaClient, "node": viaNode} {
			const keys = 8
			var taken, leased atomic.Int64
			var callers sync.WaitGroup
			for i := range keys {
				rng := rand.New(rand.NewPCG(seed, uint64(i)))
				callers.Go(func() {
					for range 60 {
						for range 1 + rng.IntN(5)/4*rng.IntN(50) { // usually one take, sometimes a burst
							allowed, source := take(fmt.Sprint(holder, i))
							if !allowed {
								t.Error("a take was denied, although the bucket is almost full")
							}
							taken.Add(1)
							if source == "lease" {
								leased.Add(1)
							}
						}
						time.Sleep(time.Duration(rng.IntN(500)) * time.Millisecond)
					}
				})
			}
			callers.Wait()
			time.Sleep(5 * time.Second)
			left := int64(0)
			for i := range keys {
				left += remaining(t, c, "short", fmt.Sprint(holder, i))
			}
			if lost := keys*burst - taken.Load() - left; lost != 0 {
				t.Errorf("%s: %d tokens were taken, and %d more are gone", holder, taken.Load(), lost)
			}
			if leased.Load() < taken.Load()/2 {
				t.Errorf("%s: leases decided only %d of %d takes", holder, leased.Load(), taken.Load())
			}
		}
	})
}
