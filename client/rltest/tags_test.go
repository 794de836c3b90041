package rltest_test

import (
	"errors"
	"testing"

	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/client/rltest"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

func TestATagCoversAllKeysOfOneCustomer(t *testing.T) {
	const policy = "{name: api, limits: [{name: day, rate: 5, per: 24h}], plans: {pro: [{name: day, rate: 50}]}}"
	ctx, c := t.Context(), rltest.New(t, policy).Client()
	want := func(key string, limit int64, allowed bool) {
		t.Helper()
		d, err := c.Take(ctx, "api", key, 1)
		if err != nil || d.Allowed != allowed || allowed && d.Limit != limit {
			t.Errorf("a take of %s returned %+v, %v", key, d, err)
		}
	}
	testutil.Must(t, c.SetTagPlan(ctx, "api", "acme", "pro", 0))
	want("{acme}", 50, true)
	want("{acme}k1", 50, true)
	want("{acme2}k1", 5, true)
	_, err := c.BanTag(ctx, "api", "acme")
	testutil.Must(t, err)
	want("{acme}k2", 0, false)
	testutil.Must(t, c.LiftTagBan(ctx, "api", "acme"))
	want("{acme}k2", 50, true)
	testutil.Must(t, c.DeleteTagOverride(ctx, "api", "acme"))
	want("{acme}k2", 5, true)

	for _, tag := range []string{"", "a*", "{acme}", "acme}k"} {
		_, err := c.BanTag(ctx, "api", tag)
		testutil.Equal(t, "the rejection of "+tag, errors.Is(err, client.ErrInvalidRequest), true)
	}
}
