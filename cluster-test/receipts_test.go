//go:build check

package clustertest

import (
	"fmt"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/cluster-test/testnode"
	"github.com/rlstore/rlstore/fsm/header"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

// A shard that decided a take before it had the cluster's secret would reject the receipt afterwards.
func TestTheFirstReceiptsOfFormat5Refund(t *testing.T) {
	t.Parallel()
	limit := api.Limit{Algorithm: api.AlgorithmFixedWindow, Rate: 1_000_000, Per: api.Month, Keep: 2}
	policy := api.Policy{Name: "billed", Mode: api.ModeStrict, Limits: []api.Limit{limit}}
	take := func(n *node, key, id string) (api.Decision, error) {
		return n.takeWithRetry(api.TakeRequest{Policy: policy.Name, Key: key, RequestID: id})
	}
	refund := func(t *testing.T, n *node, key, receipt string) {
		t.Helper()
		req := api.RefundRequest{Policy: policy.Name, Key: key, Receipt: receipt}
		testutil.Must(t, n.callWithRetry("POST", "/v1/refund", req, nil))
	}
	keys := keyPerShard("k")

	t.Run("in a new cluster", func(t *testing.T) {
		n := startCluster(t, nil).nodes[0]
		n.putPolicy(t, policy)
		for _, key := range keys {
			d, err := take(n, key, "first")
			testutil.Must(t, err)
			refund(t, n, key, d.Receipt)
			n.wantLeft(t, policy.Name, key, limit.Rate)
		}
	})

	t.Run("during finalize-upgrade", func(t *testing.T) {
		c := startCluster(t, func(n *node) { testnode.Use(&n.Node, testnode.Options{Format: 4}) })
		first := c.nodes[0]
		first.putPolicy(t, policy)
		for _, n := range c.nodes {
			n.terminate(t)
			n.Bin, n.Env = rlstoreBinary(), nil
			n.startAndWait(t)
		}
		var receipts sync.Map // by key and number
		var takes, last atomic.Int64
		wait := startCallers(t, 6, func(i int) error {
			key := keys[i%len(keys)]
			for last.Load() == 0 || takes.Load() < last.Load() {
				id := fmt.Sprint(takes.Add(1))
				d, err := take(c.nodes[i/2], key, id)
				if err != nil {
					last.Store(1)
					return err
				}
				receipts.Store(id, [2]string{key, d.Receipt})
			}
			return nil
		})
		testutil.Eventually(t, "takes in format 4", func() bool { return takes.Load() > 30 })
		status, err := c.client(t).FinalizeUpgrade(t.Context())
		last.Store(takes.Load() + 60)
		wait()
		testutil.Must(t, err)
		testutil.Equal(t, "the format", status.Format.Active, header.Newest)

		for _, taken := range receipts.Range {
			taken := taken.([2]string)
			refund(t, first, taken[0], taken[1])
		}
		for _, key := range keys {
			first.wantLeft(t, policy.Name, key, limit.Rate)
		}
	})
}
