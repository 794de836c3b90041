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

func TestARequestWithMaxWaitIsServedAtItsTurn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := rltest.New(t, "{name: api, limits: [{rate: 1, per: 1m}]}", rltest.Running()).Client()
		waits := rlhttp.WithOptions(func(*http.Request) []client.TakeOption {
			return []client.TakeOption{client.MaxWait(time.Hour)}
		})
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
