package server_test

import (
	"fmt"
	"testing"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/server/config"
	"github.com/rlstore/rlstore/server/servertest"
)

func TestEveryNodeWarnsOfAtomicBatchesThatASplitCanBreak(t *testing.T) {
	t.Parallel()
	nodes := servertest.Start(t, 3, config.Config{Shards: 1})
	c := servertest.Client(t, nodes[0])
	_, err := c.PutPolicyYAML(t.Context(), "api", []byte("limits: [{rate: 10, per: 1s}]"))
	testutil.Must(t, err)
	for warnings, tag := range []string{"{team}", ""} {
		takes := []client.Request{{Policy: "api", Key: tag + "a"}, {Policy: "api", Key: tag + "b"}}
		_, err = c.TakeBatch(t.Context(), takes, client.Atomic())
		testutil.Must(t, err)
		for _, node := range nodes {
			admin := servertest.Client(t, node, client.WithOnlyEndpoints())
			testutil.Eventually(t, fmt.Sprint(warnings, " warnings"), func() bool {
				plan, err := admin.Split(t.Context(), api.SplitRequest{To: 2, DryRun: true})
				return err == nil && plan.NewShards == 1 && len(plan.Warnings) == warnings
			})
		}
	}
}
