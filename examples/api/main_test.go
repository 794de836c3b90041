package main

import (
	"net/http"
	"net/http/httptest"
	"os"
	"testing"
	"time"

	"github.com/rlstore/rlstore/client/rltest"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

func TestEachPlanHasItsLimit(t *testing.T) {
	policies, err := os.ReadFile("policies.yaml")
	testutil.Must(t, err)
	store := rltest.New(t, string(policies))
	server := httptest.NewServer(newAPI(store.Client()))
	defer server.Close()
	call := func(key string, status int) http.Header {
		t.Helper()
		r, err := http.NewRequest("GET", server.URL+"/hello", nil)
		testutil.Must(t, err)
		r.Header.Set("X-Api-Key", key)
		resp, err := http.DefaultClient.Do(r)
		testutil.Must(t, err)
		defer resp.Body.Close()
		if resp.StatusCode != status {
			t.Fatalf("%s got %s, want %d", key, resp.Status, status)
		}
		return resp.Header
	}

	for range 4 {
		call("ann-secret", http.StatusOK)
	}
	if got := call("ann-secret", http.StatusOK).Get("RateLimit"); got != `"minute";r=0;t=60;a=0;w=60` {
		t.Errorf("RateLimit is %q after the last call, want r=0;t=60", got)
	}
	if got := call("ann-secret", http.StatusTooManyRequests).Get("Retry-After"); got != "12" {
		t.Errorf("Retry-After is %q, want 12", got)
	}
	if got := call("bob-secret", http.StatusOK).Get("RateLimit"); got != `"minute";r=599;t=1;a=599;w=1` {
		t.Errorf("RateLimit of the pro plan is %q, want r=599;t=1", got)
	}
	call("wrong", http.StatusUnauthorized)

	store.Advance(12 * time.Second)
	call("ann-secret", http.StatusOK)
}
