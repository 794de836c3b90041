package envoy

import (
	"testing"

	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/client/rltest"
	"github.com/rlstore/rlstore/internal/pipeline/adapter"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/internal/wire"
)

func TestALimitWithOverageAllowsAnyNumberOfHits(t *testing.T) {
	for _, setting := range []string{"false", "true"} {
		store := rltest.New(t, `{name: p, limits: [{algorithm: fixed_window, rate: 0, per: month, keep: 1, overage: true}]}`)
		f := startOn(t, store, "{key: a, policy: p}", vars{chargeOnlyIfAllowed: setting})
		for range 2 {
			resp, err := f.ask("a=k,+8 a=other,+8")
			testutil.Must(t, err)
			testutil.Equal(t, "the code", resp.OverallCode.String(), "OK")
		}
	}
}

func TestHeadersDescribeALimitThatCanDeny(t *testing.T) {
	store := rltest.New(t, `{name: trial, enforcement: shadow, limits: [{rate: 2, per: 1h}]}
---
name: metered
limits:
  - {name: month, algorithm: fixed_window, rate: 0, per: month, keep: 1, overage: true}
  - {name: burst, rate: 50, per: 1h}`)
	f := startOn(t, store, "{key: a, policy: trial}, {key: b, policy: metered}", vars{"LIMIT_RESPONSE_HEADERS_ENABLED": "true"})
	for request, want := range map[string]string{"a=k b=k": "49", "b=other,+3 a=other": "47"} {
		resp, err := f.ask(request)
		testutil.Must(t, err)
		testutil.Equal(t, "what remains after "+request, resp.ResponseHeadersToAdd[1].Value, want)
	}
}

func TestDeniedRequestsSpendNeitherCreditsNorHeadroom(t *testing.T) {
	for _, setting := range []string{"false", "true"} {
		store := rltest.New(t, `{name: prepaid, limits: [{algorithm: fixed_window, rate: 0, per: month, credits: true}]}
---
{name: roomy, limits: [{rate: 10, per: 24h, headroom: 20%}]}`)
		add := wire.Op{Kind: wire.AddCredits, Key: "k", Grant: &wire.Grant{ID: "payment", Amount: 50}}
		testutil.Must(t, adapter.StoreOf(store.Client()).Decide(t.Context(), nil, []adapter.Request{{Policy: "prepaid", Op: add}})[0].Err)
		f := startOn(t, store, "{key: a, policy: prepaid}, {key: b, policy: roomy}", vars{chargeOnlyIfAllowed: setting})
		resp, err := f.ask("a=k,+8 b=k,+8")
		testutil.Must(t, err)
		testutil.Equal(t, "the reported limit", resp.Statuses[0].CurrentLimit.RequestsPerUnit, 42)
		for _, request := range []string{"a=k b=k", "a=k,+43"} {
			testutil.Contains(t, request, formatResponse(f.ask(request)), "OVER")
		}
		s, err := store.Client().Peek(t.Context(), "prepaid", "k", client.Also("roomy", "k"), client.Priority())
		testutil.Must(t, err)
		testutil.Equal(t, "credits", s.Budgets[0].Credits, 42)
		testutil.Equal(t, "headroom", s.Budgets[1].Remaining, 2)
	}
}
