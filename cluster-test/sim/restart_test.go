//go:build check

package sim

import (
	"fmt"
	"net/http"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/raftnode"
)

// The times are virtual. The outages end at different points of the Raft library's longest pause.
func TestANodeServesSoonAfterALongOutage(t *testing.T) {
	seed := testutil.Seed(t)
	defer ignoreRaftLeaks()
	synctest.Test(t, func(t *testing.T) {
		w := startThreeNodes(t, seed, func(*raftnode.Config) {})
		defer w.stop()
		time.Sleep(10 * time.Second) // until the leaders are elected
		c := w.caller(0)
		defer c.close()
		for _, seconds := range []int64{15, 18, 21} {
			status, err := c.cl.Cluster(t.Context())
			testutil.Must(t, err)
			follower := w.nodes[slices.IndexFunc(w.nodes, func(n *node) bool { return n.id != *status.Shards[0].Leader })]
			follower.kill(false)
			time.Sleep(time.Duration(seconds) * time.Second)
			limit := api.Limit{Rate: seconds, Per: api.Duration(time.Second)}
			_, err = c.cl.PutPolicy(t.Context(), api.Policy{Name: "api", Limits: []api.Limit{limit}})
			testutil.Must(t, err)

			testutil.Must(t, follower.start())
			time.Sleep(3 * time.Second)
			probe := http.Client{Transport: w.transport("probe")}
			resp, err := probe.Get("http://" + follower.http() + "/readyz")
			testutil.Must(t, err)
			resp.Body.Close()
			probe.CloseIdleConnections()
			testutil.Equal(t, fmt.Sprintf("/readyz after an outage of %d s", seconds), resp.StatusCode, http.StatusOK)
		}
	})
}
