package rlhttp_test

import (
	"context"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/client/rlhttp"
	"github.com/rlstore/rlstore/client/rltest"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

func TestNodesAndMiddlewareAdvertiseTheRate(t *testing.T) {
	for limit, want := range map[string]string{
		"rate: 1000, per: 1s, burst: 10":               "q=1000;w=1",
		"rate: 300000, per: 1s, burst: 1":              "q=300000;w=1",
		"rate: 3, per: 1s, burst: 10":                  "q=12;w=4",
		"rate: 7, per: 1m, burst: 1":                   "q=1;w=9",
		"rate: 100, per: 1s, burst: 200":               "q=200;w=2",
		"rate: 5, per: 100ms":                          "q=50;w=1",
		"rate: 9, per: month, algorithm: fixed_window": "q=9;w=2678400",
	} {
		s := rltest.New(t, "{name: p, limits: [{name: l, "+limit+"}]}")
		node := httptest.NewRecorder()
		take := httptest.NewRequest("POST", "/v1/take", strings.NewReader(`{"policy":"p","key":"k"}`))
		take.Header.Set("Content-Type", "application/json")
		s.ServeHTTP(node, take)
		for _, h := range []http.Header{node.Header(), get(rlhttp.New(s.Client(), "p")(hello)).Header} {
			testutil.Equal(t, limit, strings.Join(rawHeader(h, "RateLimit-Policy"), ", "), `"l";`+want)
		}
	}
}

// xRateLimit sends a request, and returns the limit, the remaining tokens and the reset.
func xRateLimit(h http.Handler) string {
	got := get(h).Header
	return strings.Join(slices.Concat(rawHeader(got, "X-RateLimit-Limit"), rawHeader(got, "X-RateLimit-Remaining"),
		rawHeader(got, "X-RateLimit-Reset")), " ")
}

func TestXRateLimitHeadersFollowThePolicy(t *testing.T) {
	const doc = "name: p\nlimits: [{name: day, rate: 100, per: 24h}, {name: minute, rate: 2, per: 1m}]\n"
	s := rltest.New(t, doc+"headers: [x-ratelimit]")
	admin := s.Client(client.WithToken(s.Token(api.RoleAdmin)))
	h := rlhttp.New(s.Client(client.WithToken(s.Token(api.RoleTake))), "p")(hello)
	for _, want := range []string{"2 1 30", "2 0 60", "2 0 30"} {
		testutil.Equal(t, "limit, remaining and reset", xRateLimit(h), want)
	}
	_, err := admin.PutPolicyYAML(t.Context(), "p", []byte(doc))
	testutil.Must(t, err)
	testutil.Equal(t, "after the policy has changed", xRateLimit(h), "")
}

// flakyExplainer allows all takes. Its Explain hangs while it is down.
type flakyExplainer struct {
	down  bool
	calls int
}

func (*flakyExplainer) Take(context.Context, string, string, int64, ...client.TakeOption) (client.Decision, error) {
	state := client.State{Limit: 2, Remaining: 1, Window: time.Second, ResetAfter: time.Second, PolicyRevision: 1}
	return client.Decision{Allowed: true, State: state}, nil
}

func (f *flakyExplainer) Explain(ctx context.Context, _, _ string, _ int64,
	_ ...client.TakeOption) (api.Explanation, error) {
	f.calls++
	if f.down {
		<-ctx.Done()
		return api.Explanation{}, ctx.Err()
	}
	return api.Explanation{Headers: []string{"x-ratelimit"}}, nil
}

func TestHeadersAreRarelyAskedForAndSurviveAnOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := &flakyExplainer{}
		h := rlhttp.New(store, "p")(hello)
		for _, step := range []struct {
			after time.Duration
			down  bool
			want  string
			calls int
		}{
			{0, true, "", 1},
			{time.Second, false, "", 1},
			{5 * time.Second, false, "2 1 1", 2},
			{50 * time.Second, false, "2 1 1", 2},
			{time.Minute, true, "2 1 1", 3},
		} {
			time.Sleep(step.after)
			store.down = step.down
			testutil.Equal(t, "headers", xRateLimit(h), step.want)
			testutil.Equal(t, "calls of Explain", store.calls, step.calls)
		}
	})
}
