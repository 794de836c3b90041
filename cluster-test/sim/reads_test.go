//go:build check

package sim

import (
	"testing"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/raftnode/group"
)

// The Raft library's VerifyLeader accepts answers to heartbeats that were sent before the call. These tests fail if
// ConfirmLeadership relies on it alone.

// lateBy is how late a deposed leader hears from the others. It is too short to end its lease.
const lateBy = 200 * time.Millisecond

// deposeUnnoticed elects another leader of a group, and calls read before the old one can know. Answers to its earlier
// heartbeats are still on their way. That depends on the moment, so it does so several times.
func (c scene) deposeUnnoticed(id uint32, read func(old, next *node)) {
	for range 12 {
		old := c.leaderOf(1)
		c.makeLeader(old, group.CatalogID)
		next := pick(c.w.rng, without(c.nodes, old))
		c.delay(c.nodes, []*node{old}, lateBy)
		time.Sleep(lateBy + upTo(c.w.rng, 2*lateBy))
		campaign(next.group(id).Replica)
		c.await("there is a new leader", func() bool { return next.group(id).Serving() || !old.group(id).Serving() })
		if next.group(id).Serving() {
			read(old, next)
		}
		c.delay(c.nodes, []*node{old}, 0)
		time.Sleep(2 * lateBy)
	}
}

func TestADeposedLeaderListsNoStaleUsage(t *testing.T) {
	setup{nodes: 3}.run(t, func(t *testing.T, c scene) {
		var used int64
		c.deposeUnnoticed(1, func(old, next *node) {
			take := api.TakeRequest{Policy: "api", Key: "k"}
			testutil.Must(t, c.op.node(next.http(), time.Second).Call(t.Context(), "POST", "/v1/take", take, nil))
			used++
			// The new leader's entries would reach the old one in time to hide a stale read.
			mend := c.cut([]string{next.id}, []string{old.id})
			time.AfterFunc(2*lateBy, mend)
			var list api.UsageList
			testutil.Must(t, c.op.node(old.http(), 5*time.Second).Call(t.Context(), "GET", "/v1/usage?policy=api", nil, &list))
			if len(list.Usage) != 1 || list.Usage[0].Used != used {
				t.Fatalf("after %d takes, %s lists %+v", used, old.id, list.Usage)
			}
		})
		testutil.Between(t, "the number of reads", used, 6, 12)
	})
}

// Listings, splits and backups read the catalog after CatchUp.
func TestADeposedLeaderReadsNoStaleCatalog(t *testing.T) {
	setup{nodes: 3}.run(t, func(t *testing.T, c scene) {
		var reads int64
		c.deposeUnnoticed(group.CatalogID, func(old, next *node) {
			reads++
			policy := api.Policy{Name: "edited", Limits: []api.Limit{{Rate: reads, Per: api.Duration(time.Second)}}}
			revision := func(n *node) uint64 { return n.proc.srv.Node().CatalogView().Revision }
			before, edited := revision(next), make(chan error, 1)
			go func() { // the response waits for all nodes, but the new leader shows the policy sooner
				edited <- c.op.node(next.http(), 5*time.Second).Call(t.Context(), "PUT", "/v1/policies/edited", policy, nil)
			}()
			c.await("the new leader has the policy", func() bool { return revision(next) > before })
			testutil.Must(t, old.group(group.CatalogID).CatchUp(t.Context()))
			testutil.Equal(t, "the revision of the old leader's catalog", revision(old), revision(next))
			testutil.Must(t, <-edited)
		})
		testutil.Between(t, "the number of reads", reads, 6, 12)
	})
}
