package rlhttp_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client/rlhttp"
	"github.com/rlstore/rlstore/client/rltest"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

func TestACallerWhoLacksOnlyAPermitMayRetryInASecond(t *testing.T) {
	const permit = "{name: running, algorithm: concurrency, max: 1}"
	for rest, want := range map[string]string{
		"]":                                  "1",
		", {name: rate, rate: 9, per: 1h}]":  "1",
		", {name: rate, rate: 1, per: 10s}]": "10",
		", {name: rate, rate: 1, per: 1h}]":  "3600",
	} {
		s := rltest.New(t, "{name: jobs, headers: [x-ratelimit], limits: ["+permit+rest+"}")
		c := s.Client()
		_, err := c.Acquire(t.Context(), "jobs", "ann")
		testutil.Must(t, err)

		limit := rlhttp.New(c, "jobs", rlhttp.WithPermit(), rlhttp.WithKey(rlhttp.ByHeader("X-User")))
		fromGo := get(limit(respondWith(200)), "X-User", "ann").Header
		r := httptest.NewRequest("POST", "/v1/permits?deny_status=429", strings.NewReader(`{"policy":"jobs","key":"ann"}`))
		r.Header.Set("Content-Type", api.MediaJSON)
		fromNode := httptest.NewRecorder()
		s.ServeHTTP(fromNode, r)
		for _, h := range []http.Header{fromGo, fromNode.Header()} {
			testutil.Equal(t, rest+": Retry-After", h.Get("Retry-After"), want)
			testutil.Equal(t, rest+": the reset", strings.Join(rawHeader(h, "X-RateLimit-Reset"), ""), want)
			testutil.Contains(t, rest, fmt.Sprint(rawHeader(h, "RateLimit")), `"running";r=0;t=1;`)
		}
		if want == "1" {
			testutil.Contains(t, "the body", fromNode.Body.String(), `"retry_after_ms":30000`)
		}
	}
}
