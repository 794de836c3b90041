package envoy

import (
	"testing"
	"time"

	"github.com/rlstore/rlstore/client/rltest"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

func TestHeadersHaveTheLongestWaitOfAllDenials(t *testing.T) {
	store := rltest.New(t, `{name: day, limits: [{rate: 1, per: 24h}]}
---
{name: minute, limits: [{rate: 1, per: 1m}]}`, rltest.At(time.Unix(1_800_000_000, 0)))
	f := startOn(t, store, "{key: a, policy: day}, {key: b, policy: minute}", vars{"LIMIT_RESPONSE_HEADERS_ENABLED": "true"})
	testutil.Contains(t, "the first request", formatResponse(f.ask("a=k b=k")), "OK")
	testutil.Contains(t, "the second", formatResponse(f.ask("a=k b=k")), "RateLimit-Reset: 86400")
}

func TestHeadersDoNotSlowCallersDownForALimitThatDeniesNothing(t *testing.T) {
	store := rltest.New(t, `{name: metered, limits: [{algorithm: fixed_window, rate: 1, per: month, keep: 1, overage: true}]}
---
{name: trial, enforcement: shadow, limits: [{rate: 1, per: 24h}]}`)
	f := startOn(t, store, "{key: a, policy: metered}, {key: b, policy: trial}", vars{"LIMIT_RESPONSE_HEADERS_ENABLED": "true"})
	testutil.Equal(t, "with overage", formatResponse(f.ask("a=k")), "OK 4294967295/0")
	testutil.Contains(t, "in shadow mode", formatResponse(f.ask("b=k")), "RateLimit-Remaining: 1")
}
