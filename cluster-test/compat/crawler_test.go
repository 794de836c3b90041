//go:build check

package compat

import (
	"net/http"
	"testing"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/cluster-test/process"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

func TestAnOlderEdgeServesAnOpenPoolWithNetworksAndNamedKeys(t *testing.T) {
	forEach(t, releasesFrom("0.9.0"), func(t *testing.T, old *version) {
		nodes := startCluster(t, current, 1)
		c := newClient(t, nodes.URLs())
		limits := []api.Limit{{Rate: 1000, Per: api.Duration(time.Hour)}}
		_, err := c.PutPolicy(t.Context(), api.Policy{
			Name: "p", Limits: limits, Pool: limits, OnUnavailable: api.FailOpen,
			Check: &api.Check{Key: []string{api.KeyNetwork, api.KeyAddress}},
		})
		testutil.Must(t, err)
		_, err = c.PutOverride(t.Context(), "p", api.Override{Key: "127.0.0.1", Limits: limits})
		testutil.Must(t, err)
		edge := process.FreeAddr()
		startProgram(t, old.binary(t), "edge", "--http-addr="+edge, "--endpoints="+nodes[0].URL())
		passes := func() bool {
			resp, err := process.HTTPClient.Get("http://" + edge + "/v1/check/p")
			return err == nil && resp.Body.Close() == nil && resp.StatusCode == http.StatusOK
		}
		key := "127.0.0.1"
		if old.atLeast("0.11.0") { // it knows the source network
			key = "127.0.0.0/24"
		}
		testutil.Eventually(t, "a check charges "+key, func() bool {
			state, err := c.Peek(t.Context(), "p", key)
			return passes() && err == nil && state.Limits[0].Remaining < 1000
		})
		nodes.Kill()
		testutil.Eventually(t, "a check passes in the outage", passes)
	})
}
