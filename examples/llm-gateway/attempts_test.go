package main

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/rlstore/rlstore/client/rlcost"
	"github.com/rlstore/rlstore/client/rltest"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

func TestRejectedRequestsAreFreeButLimited(t *testing.T) {
	guide := testutil.ReadFile(t, "../../docs/llm-budgets.md")
	policy := func(name string) string {
		return regexp.MustCompile("(?s)# " + name + ".yaml\n(.*?)```").FindStringSubmatch(guide)[1]
	}
	plan := policy("llm-pro")
	both := plan + "---\n" + policy("llm-attempts")
	const sent = 510
	for _, c := range []struct {
		name, policies string
		hasSetting     bool
		forwarded      int64
	}{
		{"as in the guide", both, true, 500},
		{"an older configuration", plan, false, sent},
		{"before the policy is created", plan, true, sent},
	} {
		t.Run(c.name, func(t *testing.T) {
			var forwarded atomic.Int64
			provider := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
				forwarded.Add(1)
				w.WriteHeader(http.StatusBadRequest)
			}))
			defer provider.Close()
			cfg, err := readConfig("gateway.yaml")
			testutil.Must(t, err)
			cfg.OpenAI = provider.URL
			cfg.Customers["sk-bob"] = customer{Name: "bob", Policy: "llm-pro"}
			if !c.hasSetting {
				cfg.Attempts = ""
			}
			meter := &rlcost.Transport{Client: rltest.New(t, c.policies).Client(), Price: cfg.price}
			routes, err := cfg.routes(meter)
			testutil.Must(t, err)
			ask := func(key string) *httptest.ResponseRecorder {
				w := httptest.NewRecorder()
				r := httptest.NewRequest("POST", openAIPath, strings.NewReader(`{"model":"gpt-4o"}`))
				r.Header.Set("X-Api-Key", key)
				routes.ServeHTTP(w, r)
				meter.Wait()
				return w
			}

			var last *httptest.ResponseRecorder
			for range sent {
				last = ask("sk-change-me")
			}
			testutil.Equal(t, "requests at the provider", forwarded.Load(), c.forwarded)
			if c.forwarded < sent {
				h := last.Header()
				got := fmt.Sprintln(last.Code, h.Get("Retry-After-Ms"), h.Get("X-Ratelimit-Limit-Requests"))
				testutil.Equal(t, "the status, wait and limit", got, "429 120 500\n")
				testutil.Contains(t, "the denial", last.Body.String(), "rate_limit_exceeded")
			}
			testutil.Equal(t, "the status of another customer", ask("sk-bob").Code, http.StatusBadRequest)
			testutil.Equal(t, "the status of a stranger", ask("sk-eve").Code, http.StatusUnauthorized)
			bill, err := meter.Client.Peek(t.Context(), "llm-pro", "acme")
			testutil.Must(t, err)
			testutil.Equal(t, "the customer's microdollars", bill.Limits[0].Used, 0)
		})
	}
}
