package rlhttp_test

import (
	"context"
	"net/http"
	"net/http/httptest"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rlstore/rlstore/client/rlhttp"
	"github.com/rlstore/rlstore/client/rltest"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

func TestACallerWhoLeavesDuringATakeIsNotBilled(t *testing.T) {
	for name, last := range map[string]struct {
		policy  string
		options []rlhttp.Option
		left    []int64
	}{
		"a take with a receipt": {"quota", nil, []int64{100}},
		"a take with RefundIf":  {"search", []rlhttp.Option{unlessFailed}, []int64{3}},
		"an attempt":            {"search", nil, []int64{2}},
		"a permit":              {"jobs", []rlhttp.Option{rlhttp.WithPermit()}, []int64{1, 10}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := rltest.New(t, application)
				c := s.Client()
				ctx, hangUp := context.WithCancel(t.Context())
				loseAnswers := rlhttp.WithSkip(func(*http.Request) bool {
					s.SetOutage(rltest.NoAnswer)
					time.AfterFunc(time.Millisecond, hangUp)
					time.AfterFunc(time.Second, func() { s.SetOutage(rltest.Healthy) })
					return false
				})
				onError := rlhttp.OnError(func(_ *http.Request, err error) { t.Error(err) })
				never := http.HandlerFunc(func(http.ResponseWriter, *http.Request) { t.Error("the request has passed") })
				h := rlhttp.New(c, last.policy, append(last.options, loseAnswers, onError, rlhttp.FailOpen())...)(never)
				w := httptest.NewRecorder()
				rlhttp.New(c, "address")(rlhttp.New(c, "quota")(h)).
					ServeHTTP(w, httptest.NewRequestWithContext(ctx, "GET", "/", nil))
				testutil.Equal(t, "the status", w.Code, 499)

				testutil.Must(t, c.Close())
				wantLeft(t, s.Client(), "address", 49)
				wantLeft(t, s.Client(), "quota", 100)
				wantLeft(t, s.Client(), last.policy, last.left...)
			})
		})
	}
}
