//go:build check

package bench

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/internal/adapter"
	"github.com/rlstore/rlstore/internal/test/identity"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/internal/wire"
	"github.com/rlstore/rlstore/server/config"
	"github.com/rlstore/rlstore/server/servertest"
)

// BenchmarkBudgetsAndCredits sends batches of 1,000 takes for 10,000 users to three nodes in this process. An iteration
// runs each load once, so use -benchtime 5x for medians of five rounds. It reports two ratios:
//
//   - budgets-cost: the time for a take with three budgets, relative to a plain take. It should be at most 3.5.
//   - credits-speed: the speed of a take that spends credits, relative to one with only keep. It should be at least 0.5.
func BenchmarkBudgetsAndCredits(b *testing.B) {
	const users, batch, callers = 10_000, 1000, 16
	const bucket, month = "rate: 1, per: 1m, burst: 2000000000", "algorithm: fixed_window, per: month, keep: 12, "
	node := servertest.Start(b, 3, config.Config{})[0]
	c := servertest.Client(b, node)
	for name, limit := range map[string]string{
		"plain": bucket, "budgets": bucket, "team": bucket, "org": bucket,
		"keep": month + "rate: 2000000000", "credits": month + "rate: 0, credits: true",
	} {
		_, err := c.PutPolicyYAML(b.Context(), name, []byte("limits: [{"+limit+"}]"))
		testutil.Must(b, err)
	}
	keys, also, grants := make([]string, users), make([][]client.Budget, users), make([]adapter.Request, users)
	for i := range users {
		org := fmt.Sprintf("{org%d}", i/20)
		keys[i] = fmt.Sprint(org, "user", i)
		also[i] = []client.Budget{{Policy: "team", Key: fmt.Sprint(org, "team", i/5)}, {Policy: "org", Key: org}}
		grant := &wire.Grant{ID: "payment", Amount: 2e9}
		grants[i] = adapter.Request{Policy: "credits", Op: wire.Op{Kind: wire.AddCredits, Key: keys[i], Grant: grant}}
	}
	for _, res := range node.Store().Decide(b.Context(), identity.Admin{}, grants) {
		testutil.Must(b, res.Err)
	}
	send := func(policy string) error {
		requests := make([]client.Request, batch)
		for i := range requests {
			user := rand.N(users)
			if requests[i].Policy, requests[i].Key = policy, keys[user]; policy == "budgets" {
				requests[i].Also = also[user]
			}
		}
		results, err := c.TakeBatch(b.Context(), requests)
		for i := range results {
			if !results[i].Allowed {
				return fmt.Errorf("a take of %s was not allowed: %+v", policy, results[i])
			}
		}
		return err
	}
	loads, results := []string{"plain", "budgets", "keep", "credits"}, map[string][]float64{}
	for round := 0; b.Loop(); round++ {
		speed := map[string]float64{}
		for i := range loads {
			load := loads[(round+i)%len(loads)]
			speed[load], _ = measureCalls(b, callers, 0, func() error { return send(load) })
			results[load+"-takes/s"] = append(results[load+"-takes/s"], speed[load]*batch)
		}
		results["budgets-cost"] = append(results["budgets-cost"], speed["plain"]/speed["budgets"])
		results["credits-speed"] = append(results["credits-speed"], speed["credits"]/speed["keep"])
	}
	reportMedians(b, results)
}
