//go:build check

package clustertest

import (
	"testing"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

// The subtests run in order, on one cluster. sdk/outages_test.go has the plain cases.
func TestFallbacksDecideWhileTwoOfThreeNodesAreDown(t *testing.T) {
	t.Parallel()
	c := startCluster(t, nil)
	survivor := c.nodes[0]
	for _, rule := range []string{"open", "local"} {
		survivor.putPolicy(t, api.Policy{Name: rule, OnUnavailable: rule, Limits: oneBucket(1, year, 5)})
		if d := survivor.mustTake(t, api.TakeRequest{Policy: rule, Key: "k"}); d.Source != "store" || d.Remaining != 4 {
			t.Fatalf("%s: got %+v, want 4 tokens left in the store", rule, d)
		}
	}
	localKey := takeThreeLocalTokens(t, survivor)
	for _, n := range c.others(survivor) {
		n.kill()
	}
	take := func(t *testing.T, policy, key string) api.Decision {
		t.Helper()
		d, err := survivor.take(api.TakeRequest{Policy: policy, Key: key})
		if err != nil {
			t.Fatalf("%s: %v", policy, err)
		}
		return d
	}

	t.Run("local continues from the store's last answer", func(t *testing.T) {
		allowed := 0
		for range 6 {
			d := take(t, "local", localKey)
			if d.Source != "local" || d.Commit != (api.Commit{}) {
				t.Errorf("got %+v, want a local decision without a commit", d)
			}
			if d.Allowed {
				allowed++
			}
		}
		if allowed != 2 {
			t.Errorf("%d takes were allowed, want 2, because 3 of 5 tokens were taken before", allowed)
		}
	})
	t.Run("a listing of usage fails", func(t *testing.T) {
		var list api.UsageList
		err := survivor.call("GET", "/v1/usage?policy=open", nil, &list)
		if err == nil || !api.AsProblem(err).Retryable {
			t.Errorf("got %+v and the error %v, want a temporary error", list, err)
		}
	})

	t.Run("the rules also decide after a restart", func(t *testing.T) {
		survivor.kill()
		survivor.start(t)
		testutil.EventuallyOK(t, "open allows", func() error {
			_, err := survivor.take(api.TakeRequest{Policy: "open", Key: "k"})
			return err
		})
		testutil.Equal(t, "the source", take(t, "open", "k").Source, "open")
		testutil.Equal(t, "the source", take(t, "local", localKey).Source, "local")
		fresh, err := client.New([]string{survivor.URL()}, client.WithTimeout(500*time.Millisecond))
		testutil.Must(t, err)
		defer fresh.Close()
		testutil.Eventually(t, "a new client learns the rule", func() bool {
			d, err := fresh.Take(t.Context(), "open", "k", 1)
			return err == nil && d.Source == "open"
		})
		survivor.waitNotReady(t, "no leader is known")
		_, err = survivor.Get(t.Context(), "/readyz?outage=ok")
		testutil.Must(t, err)
	})
}

// takeThreeLocalTokens takes 3 tokens of the policy "local" from a new key, and returns that key. The last take has no
// request id, because the local rule starts only from the answers to takes without one. Repeating that take could
// charge twice, so a retry starts over with another key.
func takeThreeLocalTokens(t *testing.T, n *node) (key string) {
	t.Helper()
	testutil.Must(t, retry(func() error {
		key = unique("local")
		n.mustTake(t, api.TakeRequest{Policy: "local", Key: key})
		_, err := n.take(api.TakeRequest{Policy: "local", Key: key, Cost: new(int64(2))})
		return err
	}))
	return key
}
