package rltest_test

import (
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/client/rlhttp"
	"github.com/rlstore/rlstore/client/rlrate"
	"github.com/rlstore/rlstore/client/rltest"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

const budgetPolicies = `{name: team, on_unavailable: open, limits: [{rate: 70, per: 24h}]}
---
{name: org, on_unavailable: open, limits: [{algorithm: fixed_window, rate: 100, per: month, keep: 1}]}
---
{name: trial, enforcement: shadow, limits: [{name: new, rate: 10, per: 24h}]}
---
{name: local, on_unavailable: local, limits: [{rate: 100, per: 24h}]}
---
{name: jobs, limits: [{algorithm: concurrency, max: 1}]}
---
{name: provider, limits: [{name: own, rate: 1000, per: 1h}], pool: [{rate: 100, per: 1h, headroom: 20%}]}`

var acme = client.Also("org", "{acme}")

func wantLeft(t *testing.T, c *client.Client, team string, also client.TakeOption, want string) {
	t.Helper()
	s, err := c.Peek(t.Context(), "team", team, also)
	testutil.Must(t, err)
	testutil.Equal(t, "tokens left", fmt.Sprint(s.Budgets[0].Remaining, s.Budgets[1].Remaining), want)
}

func TestTheClientChargesAllBudgetsOrNone(t *testing.T) {
	c, ctx := rltest.New(t, budgetPolicies).Client(), t.Context()
	red, err := c.Take(ctx, "team", "{acme}red", 70, acme)
	testutil.Must(t, err)
	blue, err := c.Take(ctx, "team", "{acme}blue", 40, acme)
	testutil.Must(t, err)
	testutil.Equal(t, "the denial", fmt.Sprintln(blue.Allowed, blue.Policy, blue.Key, blue.Remaining), "false org {acme} 30\n")
	testutil.Must(t, c.Refund(ctx, blue))
	wantLeft(t, c, "{acme}blue", acme, "70 30")

	blue, err = c.Take(ctx, "team", "{acme}blue", 20, acme) // its top describes the organization
	testutil.Must(t, errors.Join(err, c.Refund(ctx, blue), c.Refund(ctx, blue)))
	wantLeft(t, c, "{acme}blue", acme, "70 30")
	if _, err = c.RefundReceipt(ctx, "team", "{acme}red", red.Receipt); !errors.Is(err, client.ErrInvalidRequest) {
		t.Errorf("a refund without the take's budgets: %v", err)
	}
	refund, err := c.RefundReceipt(ctx, "team", "{acme}red", red.Receipt, acme)
	testutil.Must(t, err)
	testutil.Equal(t, "refunded", refund.Refunded, 70)

	r, err := c.Reserve(ctx, "team", "{acme}red", 50, acme)
	testutil.Must(t, err)
	_, err = r.Commit(ctx, 5)
	testutil.Must(t, err)
	wantLeft(t, c, "{acme}red", acme, "65 95")

	acquire := func(key string, want bool) *client.Permit {
		p, err := c.Acquire(ctx, "jobs", key, client.Also("jobs", "{acme}"), acme)
		testutil.Must(t, err)
		testutil.Equal(t, "a permit for "+key, p.Allowed, want)
		return p
	}
	first := acquire("{acme}a", true)
	acquire("{acme}b", false)
	testutil.Must(t, first.Release(ctx))
	acquire("{acme}b", true)
}

func TestARefundSkipsAShadowBudgetThatPaidNothing(t *testing.T) {
	c, trial := rltest.New(t, budgetPolicies).Client(), client.Also("trial", "k")
	_, err := c.Take(t.Context(), "team", "k", 8, trial)
	testutil.Must(t, err)
	d, err := c.Take(t.Context(), "team", "k", 8, trial)
	testutil.Must(t, err)
	testutil.Equal(t, "the decision", fmt.Sprintln(d.Allowed, d.Policy, d.Shadowed, d.ShadowedBy), "true team true new\n")
	testutil.Must(t, c.Refund(t.Context(), d))
	wantLeft(t, c, "k", trial, "62 2")
}

func TestALargeBatchKeepsEachRequestWhole(t *testing.T) {
	c := rltest.New(t, budgetPolicies).Client()
	requests := make([]client.Request, 4000)
	for i := range requests {
		key := fmt.Sprint(i)
		requests[i] = client.Request{Policy: "team", Key: key}
		requests[i].Also = []client.Budget{{Policy: "org", Key: key}, {Policy: "local", Key: key}}
	}
	requests[0].Also[1].Key, requests[1].Also[1].Key, requests[2].Also[1].Policy = "", "elsewhere", "provider"
	requests[3].Also, requests[4].Also = slices.Repeat(requests[3].Also, 128), nil
	results, err := c.TakeBatch(t.Context(), requests)
	testutil.Must(t, err)
	testutil.Equal(t, "results", len(results), len(requests))
	for i, r := range results {
		if i < 4 && !errors.Is(r.Err, client.ErrInvalidRequest) || i >= 4 && (r.Key != fmt.Sprint(i) || r.Remaining != 69) {
			t.Fatalf("request %d got %+v", i, r)
		}
	}
	results, err = c.TakeBatch(t.Context(), []client.Request{requests[9], requests[9]}, client.Atomic())
	testutil.Must(t, err)
	testutil.Equal(t, "tokens after an atomic batch", results[1].Budgets[2].Remaining, 97)
}

func TestTheClientFailsOpenOnlyForBudgetsThatTheStoreWouldAccept(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := rltest.New(t, budgetPolicies)
		c := store.Client()
		_, err := c.Take(t.Context(), "team", "{acme}", 1, acme)
		testutil.Must(t, err)
		store.SetOutage(rltest.NoLeader)
		d, err := c.Take(t.Context(), "team", "{acme}", 1, acme)
		testutil.Must(t, errors.Join(err, c.Refund(t.Context(), d)))
		testutil.Equal(t, "the decision", fmt.Sprintln(d.Allowed, d.Policy, d.Budgets[1].Source), "true team open\n")
		for _, also := range [][2]string{{"org", "elsewhere"}, {"team", "{acme}"}, {"none", "{acme}"}} {
			_, err = c.Take(t.Context(), "team", "{acme}", 1, client.Also(also[0], also[1]))
			testutil.ErrorIs(t, fmt.Sprint("a take with ", also), err, client.ErrUnavailable)
		}
	})
}

func TestTheClientForgetsOnlyTheBudgetWhosePolicyWasDeleted(t *testing.T) {
	for deleted, kept := range map[string]string{"team": "org", "org": "team"} {
		synctest.Test(t, func(t *testing.T) {
			store := rltest.New(t, budgetPolicies)
			c, key := store.Client(), "{acme}"
			_, err := c.Take(t.Context(), "team", key, 1, acme)
			testutil.Must(t, errors.Join(err, store.Client().DeletePolicy(t.Context(), deleted)))
			for range 2 {
				_, err = c.Take(t.Context(), "team", key, 1, acme)
				testutil.ErrorIs(t, "a take after the deletion", err, client.ErrUnknownPolicy)
			}
			store.SetOutage(rltest.NoLeader)
			_, err = c.Take(t.Context(), deleted, "k", 1)
			testutil.ErrorIs(t, "the deleted policy", err, client.ErrUnavailable)
			_, err = c.Take(t.Context(), kept, "k", 1)
			testutil.Must(t, err)
		})
	}
}

func TestHeadroomIsExactHoweverTakesInterleave(t *testing.T) {
	c := rltest.New(t, budgetPolicies).Client()
	run := func(ordinary, urgent int) int64 {
		var passed atomic.Int64
		var wg sync.WaitGroup
		for i := range ordinary + urgent {
			wg.Go(func() {
				r, err := c.TakeBatch(t.Context(), []client.Request{{Policy: "provider", Key: fmt.Sprint(i), Priority: i < urgent}})
				if err == nil && r[0].Allowed {
					passed.Add(1)
				}
			})
		}
		wg.Wait()
		return passed.Load()
	}
	testutil.Equal(t, "takes while there is room", run(30, 30), 60)
	testutil.Equal(t, "ordinary takes", run(50, 0), 20)
	testutil.Equal(t, "takes from the headroom", run(50, 50), 20)
}

func TestWaitLeavesTheHeadroom(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		jobs, start := rlrate.New(rltest.New(t, budgetPolicies, rltest.Running()).Client(), "provider", "k"), time.Now()
		testutil.Must(t, jobs.With(client.Priority()).WaitN(t.Context(), 90))
		testutil.Must(t, jobs.WaitN(t.Context(), 10))
		testutil.Equal(t, "the wait for 20 tokens", time.Since(start).Round(time.Second), 12*time.Minute)
	})
}

func TestMiddlewareDescribesEveryBudget(t *testing.T) {
	handler := rlhttp.New(rltest.New(t, budgetPolicies).Client(), "team",
		rlhttp.WithKey(func(r *http.Request) string { return "{acme}" + r.URL.Path }),
		rlhttp.WithCost(func(*http.Request) int64 { return 60 }),
		rlhttp.WithOptions(func(*http.Request) []client.TakeOption { return []client.TakeOption{acme} }),
	)(http.NotFoundHandler())
	for _, want := range []string{`/red 404 ["default";r=10;`, `/blue 429 ["default";r=70;t=0;a=70;w=0, "org/default";r=40;`} {
		w, path := httptest.NewRecorder(), strings.Fields(want)[0]
		handler.ServeHTTP(w, httptest.NewRequest("GET", path, nil))
		testutil.Contains(t, "the response", fmt.Sprintln(path, w.Code, map[string][]string(w.Header())["RateLimit"]), want)
	}
}
