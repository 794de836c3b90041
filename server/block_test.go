package server_test

import (
	"testing"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/server/config"
	"github.com/rlstore/rlstore/server/servertest"
)

func TestMetricsAndRankingsCountBlocksActionsAndShadowLimits(t *testing.T) {
	t.Parallel()
	ctx, node := t.Context(), servertest.Start(t, 1, config.Config{})[0]
	c := servertest.Client(t, node)
	_, err := c.PutPolicyYAML(ctx, "p", []byte(`
block_for: 1h
limits: [{name: real, rate: 2, per: 24h}, {name: new, rate: 1, per: 24h, enforcement: shadow}]`))
	testutil.Must(t, err)
	for _, action := range []string{api.ActionAllow, api.ActionDeny} {
		_, err := c.PutOverride(ctx, "p", api.Override{Key: action, Action: action})
		testutil.Must(t, err)
	}
	for _, key := range []string{"k", "k", "k", "k", api.ActionAllow, api.ActionDeny} {
		_, err := c.Take(ctx, "p", key, 1)
		testutil.Must(t, err)
	}

	metrics := scrape(t, node)
	testutil.Contains(t, "a code that has not failed", metrics, `rlstore_operations_failed_total{code="disk-full"} 0`)
	testutil.Contains(t, "the metrics", metrics,
		`{policy="p",result="allowed",source="store"} 1`, `{policy="p",result="shadowed",source="store"} 1`,
		`{policy="p",result="denied",source="store"} 2`,
		`{policy="p",result="allowed",source="override"} 1`, `{policy="p",result="denied",source="override"} 1`)

	top, err := c.Top(ctx, api.TopDenied, 1)
	testutil.Must(t, err)
	want := api.TopKey{Policy: "p", Key: "k", Taken: 2, Denied: 3, Shadowed: 1}
	testutil.Equal(t, "the most denied key", top.Keys[0], want)
}
