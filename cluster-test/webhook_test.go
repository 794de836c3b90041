//go:build check

package clustertest

import (
	"bytes"
	"cmp"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/internal/util/poll"
	"github.com/rlstore/rlstore/observe/webhook/webhooktest"
)

// putWarningPolicy stores a policy that warns at a cost of 8, and hardly refills.
func (n *node) putWarningPolicy(t testing.TB) string {
	limit := api.Limit{Rate: 1, Burst: 10, Per: api.Duration(24 * time.Hour), WarnAt: "80%"}
	return n.putPolicy(t, api.Policy{Name: "warns", Mode: api.ModeStrict, Limits: []api.Limit{limit}}).Name
}

func (n *node) setWebhookURL(t testing.TB, url string) {
	t.Helper()
	testutil.EventuallyOK(t, "the URL is set", func() error {
		return n.call("PUT", "/v1/cluster/settings", map[string]string{"webhook_url": url}, nil)
	})
}

// The receiver checks that each warning keeps its id. The subtests run in order, on one cluster.
func TestWarningsArriveAsWebhooks(t *testing.T) {
	t.Parallel()
	receiver, secret := webhooktest.New(t), webhooktest.SecretFile(t)
	server := httptest.NewServer(receiver)
	t.Cleanup(server.Close)
	c := startCluster(t, func(n *node) {
		if n.Args = append(n.Args, "--shards=1"); n.ID != "n3" {
			n.Args = append(n.Args, "--webhook-secret-file="+secret)
		}
	})
	first, second, withoutSecret := c.nodes[0], c.nodes[1], c.node("n3")
	policy, warnings := first.putWarningPolicy(t), 0
	warnWhileDown := func(t *testing.T) (lastKey string) {
		receiver.Down.Store(true)
		for range 10 {
			warnings++
			lastKey = fmt.Sprint("key", warnings)
			first.mustTake(t, api.TakeRequest{Policy: policy, Key: lastKey, Cost: new(int64(8)), RequestID: lastKey})
		}
		testutil.Eventually(t, "each was tried", func() bool { return receiver.Seen() == warnings })
		return lastKey
	}
	awaitAll := func(t *testing.T) {
		receiver.Down.Store(false)
		testutil.Eventually(t, "all have arrived", func() bool { return receiver.Accepted() == warnings })
	}
	first.setWebhookURL(t, strings.Replace(server.URL, "//", "//ann:hush@", 1))

	t.Run("after the leader is killed", func(t *testing.T) {
		warnWhileDown(t)
		leader := c.leader(t, 1)
		leader.kill()
		awaitAll(t)
		leader.startAndWait(t)
	})
	t.Run("from a leader without the secret", func(t *testing.T) {
		c.moveLeader(t, 1, second, withoutSecret)
		warnWhileDown(t)
		withoutSecret.waitForWarning(t, "it has no webhook secret")
		awaitAll(t)
	})
	t.Run("after a recovery", func(t *testing.T) {
		first.waitForOwnCopy(t, policy, warnWhileDown(t), 2)
		c.killAll()
		first.runRecover(t)
		from := first.Log.Size()
		first.startAndWait(t)
		first.waitForLog(t, from, "http://xxxxx@")
		testutil.Between(t, "pending", first.mustMetric(t, `rlstore_shard_webhook_pending{shard="1"}`), 10, 30)
		awaitAll(t)
	})
	t.Run("after a restore into a cluster that gets its URL later", func(t *testing.T) {
		warnWhileDown(t)
		var backup bytes.Buffer
		cl := (&cluster{nodes: []*node{first}}).client(t)
		testutil.Must(t, cl.SaveSnapshot(t.Context(), &backup))
		first.setWebhookURL(t, api.WebhookOff)
		first.waitForStatus(t, "nothing waits", func(s api.Cluster) bool { return s.Webhook == api.WebhookStatus{} })
		_, err := cl.RestoreSnapshot(t.Context(), bytes.NewReader(backup.Bytes()), int64(backup.Len()), true)
		testutil.Must(t, err)
		first.waitForStatus(t, "they wait", func(s api.Cluster) bool { return s.Webhook.Pending >= 10 })
		first.setWebhookURL(t, server.URL)
		awaitAll(t)
	})
}

// BenchmarkTakesDuringWebhooks reports the speed of batched takes with 100,000 waiting warnings, as a share of their
// speed before and after. It takes two minutes:
//
//	go test -tags check ./cluster-test -run '^$' -bench TakesDuringWebhooks -benchtime 1x
func BenchmarkTakesDuringWebhooks(b *testing.B) {
	const customers, batch = 100_000, 1000
	var status atomic.Int64 // 0 doesn't respond
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body)
		for status.Load() == 0 && r.Context().Err() == nil {
			time.Sleep(time.Second)
		}
		w.WriteHeader(cmp.Or(int(status.Load()), http.StatusGatewayTimeout))
	}))
	b.Cleanup(server.Close)
	secret := webhooktest.SecretFile(b)
	c := startCluster(b, func(n *node) { n.Args = append(n.Args, "--webhook-secret-file="+secret) })
	c.waitBalanced(b)
	n, cl := c.nodes[0], c.client(b)
	warns, plain := n.putWarningPolicy(b), c.putTokens(b, 1e9).Name
	take := func(policy string, firstKey int, cost int64) {
		takes := make([]client.Request, batch)
		for i := range takes {
			takes[i] = client.Request{Policy: policy, Key: strconv.Itoa(firstKey + i), Cost: cost}
		}
		if results, err := cl.TakeBatch(b.Context(), takes); err != nil || !results[0].Allowed {
			b.Errorf("a batch has failed: %v", err)
		}
	}
	speed := func() float64 {
		var done atomic.Int64
		var callers sync.WaitGroup
		start := time.Now()
		for i := range 8 {
			callers.Go(func() {
				for ; time.Since(start) < 10*time.Second; done.Add(batch) {
					take(plain, i*batch, 1)
				}
			})
		}
		callers.Wait()
		return float64(done.Load()) / time.Since(start).Seconds()
	}
	warnAll := func(firstKey int) (seconds float64) {
		start := time.Now()
		for key := firstKey; key < firstKey+customers; key += batch {
			take(warns, key, 8)
		}
		return time.Since(start).Seconds()
	}

	before, withoutURL := speed(), warnAll(0)
	n.setWebhookURL(b, server.URL)
	b.ReportMetric(withoutURL/warnAll(customers), "ratio-warning") // the takes that cause them
	hanging := speed()
	status.Store(http.StatusServiceUnavailable)
	rejecting := speed()
	status.Store(http.StatusNoContent)
	start, delivering := time.Now(), speed()
	if !poll.Within(b.Context(), 5*time.Minute, time.Second, func() bool {
		s, err := n.status()
		return err == nil && s.Webhook == api.WebhookStatus{URL: server.URL}
	}) {
		b.Fatal("some warnings have not arrived")
	}
	b.ReportMetric(time.Since(start).Seconds(), "s-to-deliver")
	usual := (before + speed()) / 2
	b.ReportMetric(usual, "takes/s")
	b.ReportMetric(hanging/usual, "ratio-hanging")
	b.ReportMetric(rejecting/usual, "ratio-rejecting")
	b.ReportMetric(delivering/usual, "ratio-delivering")
}
