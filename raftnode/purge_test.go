package raftnode

import (
	"context"
	"testing"
	"time"

	"github.com/rlstore/rlstore/fsm/catalogfsm"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

func TestAPurgeOutlastsALeaderButSparesANewPolicy(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 3)
	n := c.nodes[0]
	create := catalogfsm.Command{PutPolicy: &catalogfsm.PutPolicy{Policy: testPolicy("p")}}
	remove := catalogfsm.Command{DeletePolicy: &catalogfsm.DeletePolicy{Name: "p"}}
	c.mustTake(1)
	missingAt := n.CatalogView().Revision
	c.mustChange(create)
	testutil.Equal(t, "a late purge", n.PurgePolicy(t.Context(), "p", missingAt).Error(),
		catalogfsm.ErrCreatedAgain.Error())
	testutil.Eventually(t, "the bucket is still there", func() bool { return n.PolicyMemory()["p"] > 0 })

	c.mustChange(remove)
	c.mustTransfer(0, "n2")
	c.mustTransfer(1, "n2")
	c.close(1)
	testutil.Must(t, n.PurgePolicy(t.Context(), "p", n.CatalogView().Revision))
	testutil.Eventually(t, "the memory is free", func() bool { return n.PolicyMemory()["p"] == 0 })

	c.close(2)
	ctx, cancel := context.WithTimeout(t.Context(), 200*time.Millisecond)
	defer cancel()
	if n.PurgePolicy(ctx, "p", n.CatalogView().Revision) == nil {
		t.Error("a purge succeeded without a majority")
	}
}
