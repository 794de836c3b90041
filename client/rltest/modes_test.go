package rltest_test

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"strings"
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
limits: [{rate: 100, per: 1s, burst: 100}]
mode: leased
---
name: soft
limits: [{rate: 100, per: 1s, burst: 100}]
mode: soft
`

// left returns the tokens that the store has left.
func left(t *testing.T, c *client.Client, policy string) int64 {
	t.Helper()
	s, err := c.Peek(t.Context(), policy, "k")
	testutil.Must(t, err)
	return s.Remaining
}

func TestLeasesUseTheStoresTime(t *testing.T) {
	store := rltest.New(t, modes)
	c := store.Client()
	sources := map[string]int{}
	allowed := 0
	for range 300 {
		d, err := c.Take(t.Context(), "leased", "k", 1)
		testutil.Must(t, err)
		sources[d.Source]++
		if d.Allowed {
			allowed++
		}
		if d.Mode != "leased" || d.Limit != 100 {
			t.Fatalf("got %+v, want mode leased and limit 100", d)
		}
	}
	testutil.Between(t, "allowed takes", allowed, 80, 100)
	testutil.Between(t, "decisions from leases", sources["lease"], 250, 300)
	store.Advance(500 * time.Millisecond)
	for range 10 {
		if d, err := c.Take(t.Context(), "leased", "k", 1); err != nil || !d.Allowed {
			t.Fatalf("50 tokens have come back: got %+v, %v; want it allowed", d, err)
		}
	}
	testutil.Eventually(t, "the lease to be given back", func() bool {
		store.Advance(time.Second) // without takes
		return left(t, c, "leased") == 100
	})
}

// Nodes also serve takes from memory, for callers of the HTTP API.
func TestNodeUsesTheStoresTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) { // only for synctest.Wait
		store := rltest.New(t, modes)
		c := store.Client()
		advance := func(d time.Duration) {
			synctest.Wait()
			store.Advance(d)
			synctest.Wait()
		}
		take := func(policy string) (allowed int, sources map[string]int) {
			sources = map[string]int{}
			for range 110 {
				w := httptest.NewRecorder()
				body := strings.NewReader(`{"policy":"` + policy + `","key":"k"}`)
				r := httptest.NewRequest(http.MethodPost, "/v1/take", body)
				r.Header.Set("Content-Type", api.MediaJSON)
				store.ServeHTTP(w, r)
				var d api.Decision
				if err := json.Unmarshal(w.Body.Bytes(), &d); err != nil || w.Code != http.StatusOK {
					t.Fatalf("%s: got %v, want a decision", w.Body, err)
				}
				sources[d.Source]++
				if d.Allowed {
					allowed++
				}
			}
			return allowed, sources
		}
		allowed, sources := take("soft")
		testutil.Equal(t, "soft: allowed", allowed, 100)
		testutil.Equal(t, "soft: decisions from memory", sources["soft"], 105) // five make the key hot
		for range 10 {
			advance(100 * time.Millisecond)
		}
		allowed, _ = take("soft") // the refill before the first sync is lost, at most half the burst
		testutil.Between(t, "soft: allowed after a second", allowed, 50, 100)

		allowed, sources = take("leased")
		testutil.Equal(t, "leased: allowed", allowed, 100)
		testutil.Between(t, "leased: decisions from memory", sources["lease"], 90, 110)
		advance(500 * time.Millisecond)
		allowed, _ = take("leased")
		testutil.Equal(t, "leased: allowed after 500ms", allowed, 50)

		for range 5 {
			advance(time.Second)
		}
		testutil.Equal(t, "soft: tokens of the idle bucket", left(t, c, "soft"), 100)
		testutil.Equal(t, "leased: tokens of the idle bucket", left(t, c, "leased"), 100)
	})
}
