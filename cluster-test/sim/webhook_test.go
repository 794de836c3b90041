//go:build check

package sim

import (
	"flag"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/observe/webhook"
	"github.com/rlstore/rlstore/observe/webhook/webhooktest"
	"github.com/rlstore/rlstore/raftnode"
)

// An hour of an idle cluster costs 12 s of CPU time. Package webhook tests that long without Raft.
var receiverDown = flag.Duration("receiver-down", 12*time.Minute, "how long the webhook receiver is down; at least 12m")

func TestAReceiverThatWasDownWhileLeadersChangedGetsEveryWarning(t *testing.T) {
	seed := testutil.Seed(t)
	defer ignoreRaftLeaks()
	synctest.Test(t, func(t *testing.T) {
		receiver := webhooktest.New(t)
		receiver.Down.Store(true)
		w := startWithReceiver(t, seed, receiver)
		defer w.stop()
		c := w.caller(0)
		defer c.close()
		ctx, cl := t.Context(), c.cl
		warnings := 0
		takeFromNewKey := func() {
			_, err := cl.Take(ctx, "api", fmt.Sprint(w.rng.Uint64()), 8)
			testutil.Must(t, err)
		}
		status := func() api.Cluster {
			s, err := cl.Cluster(ctx)
			testutil.Must(t, err)
			return s
		}
		limit := api.Limit{Rate: 10, Per: api.Duration(24 * time.Hour), WarnAt: "80%"}
		_, err := cl.PutPolicy(ctx, api.Policy{Name: "api", Mode: api.ModeStrict, Limits: []api.Limit{limit}})
		testutil.Must(t, err)
		takeFromNewKey() // too early
		_, err = cl.SetSettings(ctx, api.Settings{WebhookURL: "http://receiver.invalid"})
		testutil.Must(t, err)

		for round := range 3 {
			for range 5 {
				takeFromNewKey()
				warnings++
			}
			id := *status().Shards[1].Leader
			leader := w.nodes[slices.IndexFunc(w.nodes, func(n *node) bool { return n.id == id })]
			leader.kill(false)
			// A node that has had many 503s makes one retry in 8 s, and after the split two shards alternate.
			latest := time.Now().Add(30*time.Second + time.Duration(warnings)*2*8*time.Second)
			time.Sleep(*receiverDown / 6)
			for receiver.Seen() < warnings && time.Now().Before(latest) {
				time.Sleep(time.Second)
			}
			testutil.Equal(t, "warnings that the new leader has tried", receiver.Seen(), warnings)
			testutil.Must(t, leader.start())
			time.Sleep(*receiverDown / 6)
			if round == 1 {
				testutil.Must(t, requestSplit(ctx, cl, 2))
			}
		}
		s := status()
		testutil.Equal(t, "pending", s.Webhook.Pending, warnings)
		testutil.Between(t, "the age in minutes", float64(s.Webhook.OldestMS)/60_000, receiverDown.Minutes()-1, receiverDown.Minutes()+5)
		testutil.Contains(t, "the nodes", fmt.Sprint(s.Nodes), "webhook backlog of", "status 503")

		receiver.Down.Store(false)
		time.Sleep(time.Minute)
		testutil.Equal(t, "accepted", receiver.Accepted(), warnings)
		testutil.Equal(t, "the status", status().Webhook, api.WebhookStatus{URL: "http://receiver.invalid"})
	})
}

func startWithReceiver(t *testing.T, seed uint64, receiver *webhooktest.Receiver) *world {
	secrets, err := webhook.ParseSecrets(webhooktest.Secret)
	testutil.Must(t, err)
	w := startThreeNodes(t, seed, func(c *raftnode.Config) {
		c.WebhookSecrets, c.WebhookTransport = secrets, receiver
		c.ElectionTimeout = 10 * time.Second // so that there are fewer heartbeats
	})
	time.Sleep(3 * time.Minute) // until the leaders are elected, and have spread
	return w
}
