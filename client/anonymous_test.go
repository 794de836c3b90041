package client_test

import (
	"testing"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/client/rltest"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

const withAnonymous = `
name: api
limits: [{rate: 100, per: 24h}]
anonymous: {limits: [{rate: 5, per: 24h}], max_keys: 1000}
---
name: leased
limits: [{rate: 100, per: 24h}]
mode: leased
anonymous: {limits: [{rate: 5, per: 24h}]}
---
name: same
limits: [{rate: 100, per: 24h}]
`

func TestAnonymousTakesHaveTheirOwnLimits(t *testing.T) {
	c := rltest.New(t, withAnonymous).Client()
	for _, policy := range []string{"api", "leased"} {
		if _, err := c.Take(t.Context(), policy, "192.0.2.7", 60); err != nil {
			t.Fatal(err)
		}
		spend := func(want bool) client.Decision {
			t.Helper()
			d, err := c.Take(t.Context(), policy, "192.0.2.7", 1, client.Anonymous())
			testutil.Must(t, err)
			testutil.Equal(t, policy+": allowed", d.Allowed, want)
			testutil.Equal(t, policy+": limit", d.Limit, 5)
			testutil.Equal(t, "policy", d.Policy, api.Anonymous(policy))
			return d
		}
		for range 4 {
			spend(true)
		}
		testutil.Must(t, c.Refund(t.Context(), spend(true)))
		spend(true)
		spend(false)
	}
	batch, err := c.TakeBatch(t.Context(), []client.Request{
		{Policy: "api", Key: "192.0.2.8", Cost: 5, Anonymous: true},
		{Policy: "api", Key: "192.0.2.8", Cost: 5}, {Policy: "api", Key: "192.0.2.8", Anonymous: true},
	})
	testutil.Must(t, err)
	testutil.Equal(t, "the anonymous burst is allowed", batch[0].Allowed, true)
	testutil.Equal(t, "a take from the main bucket is allowed", batch[1].Allowed, true)
	testutil.Equal(t, "another anonymous take is allowed", batch[2].Allowed, false)
	testutil.Equal(t, "left in the main bucket", batch[1].Remaining, 95)
	x, err := c.Explain(t.Context(), "api", "192.0.2.8", 1, client.Anonymous())
	if err != nil || x.Passes || x.Limit != 5 {
		t.Errorf("got %+v %v, want a denial by the limit of 5", x, err)
	}
}

func TestAnonymousTakesUseTheMainLimitsByDefault(t *testing.T) {
	c := rltest.New(t, withAnonymous).Client()
	if _, err := c.Take(t.Context(), "same", "192.0.2.7", 60); err != nil {
		t.Fatal(err)
	}
	if d, err := c.Take(t.Context(), "same", "192.0.2.7", 30, client.Anonymous()); err != nil || d.Remaining != 10 {
		t.Errorf("got %+v %v, want 10 left", d, err)
	}
}

func TestOverridesApplyToAnonymousTakes(t *testing.T) {
	c := rltest.New(t, withAnonymous).Client()
	_, err := c.PutOverride(t.Context(), "api", api.Override{
		Key:    "192.0.2.*",
		Limits: []api.Limit{{Name: "default", Rate: 50, Per: api.Duration(time.Second)}},
	}, client.Force())
	testutil.Must(t, err)
	mustTake(t, c, "api", "192.0.2.7")
	d, err := c.Take(t.Context(), "api", "192.0.2.7", 10, client.Anonymous())
	testutil.Must(t, err)
	testutil.Equal(t, "the anonymous limit", d.Limit, 50)
	testutil.Equal(t, "left in the anonymous bucket", d.Remaining, 40)
	d = mustTake(t, c, "api", "192.0.2.7")
	testutil.Equal(t, "the main limit", d.Limit, 50)
	testutil.Equal(t, "left in the main bucket", d.Remaining, 48)
}
