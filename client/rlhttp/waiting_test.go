package rlhttp_test

import (
	"context"
	"net/http"
	"net/http/httptest"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/client/rlhttp"
	"github.com/rlstore/rlstore/client/rltest"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

var waits = rlhttp.WithOptions(func(*http.Request) []client.TakeOption {
	return []client.TakeOption{client.MaxWait(time.Hour)}
})

func TestARequestWithMaxWaitIsServedAtItsTurn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := rltest.New(t, "{name: api, limits: [{rate: 1, per: 1m}]}", rltest.Running()).Client()
		h := rlhttp.New(c, "api", waits, rlhttp.FailOpen())(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
		start := time.Now()
		want := func(what string, ctx context.Context, status int, at time.Duration) {
			w := httptest.NewRecorder()
			h.ServeHTTP(w, httptest.NewRequestWithContext(ctx, "GET", "/", nil))
			testutil.Equal(t, what+": the status", w.Code, status)
			testutil.Equal(t, what+": the time", time.Since(start).Round(time.Second), at)
		}
		want("the burst", t.Context(), 200, 0)

		leaves, hangUp := context.WithCancel(t.Context())
		time.AfterFunc(10*time.Second, hangUp)
		want("a caller who hangs up", leaves, 499, 10*time.Second)

		expires, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		defer cancel()
		want("a deadline before the turn", expires, 503, 20*time.Second)

		want("the turn that both have given up", t.Context(), 200, time.Minute)
		want("the next turn", t.Context(), 200, 2*time.Minute)
	})
}

// sleepingTaker is an application's wrapper that does its own waiting.
type sleepingTaker struct{ *client.Client }

func (s sleepingTaker) Take(ctx context.Context, policy, key string, cost int64,
	opts ...client.TakeOption) (client.Decision, error) {
	d, err := s.Client.Take(ctx, policy, key, cost, append(opts, client.MaxWait(time.Hour))...)
	time.Sleep(d.Wait)
	return d, err
}

// timeToServeTwo returns the virtual time that two consecutive requests need.
func timeToServeTwo(t *testing.T, limit func(http.Handler) http.Handler) time.Duration {
	h := limit(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	start := time.Now()
	for range 2 {
		w := httptest.NewRecorder()
		h.ServeHTTP(w, httptest.NewRequestWithContext(t.Context(), "GET", "/", nil))
		testutil.Equal(t, "the status", w.Code, 200)
	}
	return time.Since(start).Round(time.Second)
}

func TestAShadowPolicyDelaysNoRequest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := rltest.New(t, "{name: api, enforcement: shadow, limits: [{rate: 1, per: 1m}]}", rltest.Running()).Client()
		testutil.Equal(t, "the time", timeToServeTwo(t, rlhttp.New(c, "api", waits)), 0)
	})
}

func TestARequestWaitsOnceIfAWrapperAddsMaxWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := rltest.New(t, "{name: api, limits: [{rate: 1, per: 1m}]}", rltest.Running()).Client()
		testutil.Equal(t, "the time", timeToServeTwo(t, rlhttp.New(sleepingTaker{c}, "api")), time.Minute)
	})
}
