package main

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

const apiWithPlans = "name: api\nlimits: [{rate: 5, per: 1s}]\n"

func (r *policyRepo) wantPlan(key, want string) {
	r.t.Helper()
	x, err := r.client.Explain(r.t.Context(), "api", key, 1)
	testutil.Must(r.t, err)
	testutil.Equal(r.t, "the plan of "+key, x.Plan, want)
}

// sellBeforeEachChange gives keys the plan pro before each request that changes something.
func (r *policyRepo) sellBeforeEachChange(keys int, nextKey func() string) {
	r.onChange.Store(new(http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		for range keys {
			if err := r.client.SetPlan(req.Context(), "api", nextKey(), "pro", 0); err != nil {
				r.t.Error(err)
			}
		}
		r.store.ServeHTTP(w, req)
	})))
}

func TestApplyWorksWhileCustomersBuyPlans(t *testing.T) {
	t.Parallel()
	r := newPolicyRepo(t, apiWithPlans+"plans: {pro: [], old: []}\noverrides: [{key: a, plan: old}, {key: b, plan: old}]",
		map[string]string{"api.yaml": apiWithPlans +
			"plans: {pro: [{rate: 9}], new: []}\noverrides: [{key: a, plan: new}, {key: c, plan: new}]"})
	testutil.Must(t, r.client.SetPlan(t.Context(), "api", "acme", "pro", 0))
	var sold atomic.Int64
	r.sellBeforeEachChange(25, func() string { return fmt.Sprint(sold.Add(1)) }) // more than the history keeps
	r.mustRun(0, "apply --prune --all --yes")
	r.mustRun(0, "diff --prune --all")
	for key, plan := range map[string]string{"a": "new", "b": "", "c": "new", "acme": "pro", "1": "pro"} {
		r.wantPlan(key, plan)
	}
}

func TestApplyLeavesAPlanThatReplacesWhatItWouldRemove(t *testing.T) {
	t.Parallel()
	const doc = apiWithPlans + "plans: {pro: []}\n"
	r := newPolicyRepo(t, doc+"overrides: [{key: a, action: deny}]", map[string]string{"api.yaml": doc + "overrides: []"})
	r.sellBeforeEachChange(1, func() string { return "a" })
	r.mustRun(1, "apply")
	r.wantPlan("a", "pro")
}

func TestALostReplyDoesNotRemoveThePlanBeneathADeny(t *testing.T) {
	t.Parallel()
	r := newPolicyRepo(t, apiWithPlans+"plans: {pro: []}\noverrides: [{key: a, plan: pro}]", nil)
	r.mustDeny("api", api.OverrideID{Key: "a"}, time.Hour)
	r.onChange.Store(new(http.HandlerFunc(func(_ http.ResponseWriter, req *http.Request) {
		r.onChange.Store(nil)
		r.store.ServeHTTP(httptest.NewRecorder(), req)
		panic(http.ErrAbortHandler)
	})))
	a, _, _ := newTestApp(map[string]string{"RLSTORE_ENDPOINTS": r.url, "RLSTORE_TIMEOUT": "1m"})
	testutil.Equal(t, "the exit code", a.Run(newRoot(a), []string{"policy", "override", "rm", "api", "a"}), 12)
	r.wantPlan("a", "pro")
}
