//go:build check

package clustertest

import (
	"bytes"
	"fmt"
	"sync/atomic"
	"testing"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

// The subtests run in order, on one cluster.
func TestCreditsAreSpentOnce(t *testing.T) {
	t.Parallel()
	c := startCluster(t, func(n *node) { n.Args = append(n.Args, "--shards=1") })
	first, cl := c.nodes[0], c.client(t)
	limit := api.Limit{Algorithm: api.AlgorithmFixedWindow, Per: api.Month, Credits: true}
	policy := first.putPolicy(t, api.Policy{Name: "prepaid", Mode: api.ModeStrict, Limits: []api.Limit{limit}}).Name
	add := func(t *testing.T, key string, amount int64) (res api.CreditResponse) {
		grant := api.CreditRequest{Policy: policy, Key: key, ID: fmt.Sprint("pay_", amount), Amount: amount}
		testutil.Must(t, first.callWithRetry("POST", "/v1/credits", grant, &res))
		return res
	}
	wantBalance := func(t *testing.T, query string, want int64) {
		t.Helper()
		for _, n := range c.nodes {
			var list api.CreditList
			testutil.Must(t, n.callWithRetry("GET", "/v1/credits?policy="+policy+query, nil, &list))
			testutil.Equal(t, "the balance at "+n.ID, list.Balance, want)
		}
	}

	t.Run("while the leader is killed", func(t *testing.T) {
		add(t, "acme", 60)
		add(t, "acme", 40)
		leader := c.leader(t, 1)
		var started, allowed atomic.Int64
		startCallers(t, 200, func(i int) error {
			if started.Add(1) == 20 {
				leader.kill()
			}
			d, err := c.others(leader)[i%2].takeWithRetry(
				api.TakeRequest{Policy: policy, Key: "acme", Cost: new(int64(3)), RequestID: fmt.Sprint(i)})
			if d.Allowed {
				allowed.Add(1)
			}
			return err
		})()
		leader.startAndWait(t)
		testutil.Equal(t, "allowed", allowed.Load(), 33)
		wantBalance(t, "&key=acme", 1)
	})

	t.Run("after a split and a restore", func(t *testing.T) {
		for i := range 10 {
			add(t, fmt.Sprintf("{org%d}user%d", i/2, i), 100)
		}
		var backup bytes.Buffer
		testutil.Must(t, cl.SaveSnapshot(t.Context(), &backup))
		testutil.Must(t, first.callWithRetry("POST", "/v1/cluster/split", map[string]int{"to": 2}, nil))
		wantBalance(t, "", 1001)

		add(t, "acme", 7)
		_, err := cl.RestoreSnapshot(t.Context(), bytes.NewReader(backup.Bytes()), int64(backup.Len()), true)
		testutil.Must(t, err)
		testutil.Equal(t, "a spent grant is a duplicate", add(t, "acme", 60).Duplicate, true)
		wantBalance(t, "", 1001)
		wantBalance(t, "&tag=org3", 200)
	})
}
