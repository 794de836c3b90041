package client_test

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client/rltest"
	"github.com/rlstore/rlstore/internal/testutil"
)

// slowTransport adds network latency to a store.
type slowTransport struct{ store *rltest.Store }

func (s slowTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	time.Sleep(20 * time.Millisecond)
	defer time.Sleep(20 * time.Millisecond)
	return s.store.RoundTrip(r)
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
		defer store.Close()
		c := newClient(t, []string{"http://store"}, withTransport(slowTransport{store}))
		viaClient := func(key string) (allowed bool, source string) {
			d, err := c.Take(t.Context(), "short", key, 1)
			if err != nil {
				t.Error(err)
			}
			return d.Allowed, d.Source
		}
		viaNode := func(key string) (allowed bool, source string) {
			w := httptest.NewRecorder()
			r := httptest.NewRequest(http.MethodPost, "/v1/take", strings.NewReader(`{"policy":"short","key":"`+key+`"}`))
			r.Header.Set("Content-Type", api.MediaJSON)
			store.ServeHTTP(w, r)
			var d api.Decision
			if err := json.Unmarshal(w.Body.Bytes(), &d); err != nil || w.Code != http.StatusOK {
				t.Errorf("got %d %s (%v), want a decision", w.Code, w.Body, err)
			}
			return d.Allowed, d.Source
		}
		for holder, take := range map[string]func(string) (bool, string){"client": viaClient, "node": viaNode} {
			const keys = 30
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
				s, err := c.Peek(t.Context(), "short", fmt.Sprint(holder, i))
				if err != nil {
					t.Fatal(err)
				}
				left += s.Remaining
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
