//go:build check

package compat

import (
	"fmt"
	"path/filepath"
	"testing"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/cluster-test/process"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

// Format 5 moves the paying from the limits into the ledger, so this is where a release's debts could get lost. Each key
// has an allowance of 100, and a grant of 50.
func TestTheDebtsReservationsAndReceiptsOfEachReleaseCarryOverWhole(t *testing.T) {
	forEach(t, built(releasesFrom("0.4.0")), func(t *testing.T, old *version) {
		n := startNode(t, old)
		mustCall(t, n, "PUT /v1/policies/paid",
			`{"limits": [{"algorithm": "fixed_window", "rate": 100, "per": "8736h", "keep": 2, "credits": true}]}`)
		for _, key := range []string{"pays", "refunds", "commits", "cancels", "exceeds"} {
			callFor(t, n, "credits", key, `"id": "first", "amount": 50`)
		}
		callFor(t, n, "take", "pays", `"cost": 200, "overdraw": true`)
		receipt := callFor(t, n, "take", "refunds", `"cost": 200, "overdraw": true`)["receipt"]
		reservations := map[string]any{}
		for _, key := range []string{"commits", "cancels", "exceeds"} {
			reservations[key] = callFor(t, n, "reservations", key, `"cost": 130, "ttl": "1h"`)["reservation_id"]
		}
		file := filepath.Join(t.TempDir(), "backup.snap")
		command(t, n, "snapshot", "save", file)

		goOn := func(t *testing.T, n *process.Node) {
			settle := func(key, how, body string) map[string]any {
				return mustCall(t, n, fmt.Sprintf("POST /v1/reservations/%s/%s", reservations[key], how), body)
			}
			refund := func(key string, cost int, receipt any) {
				callFor(t, n, "refund", key, fmt.Sprintf(`"cost": %d, "receipt": %q`, cost, receipt))
			}
			wantAccounts(t, n, "pays", "used 200, from credits 50, spent 50, balance 0, debt 50")
			callFor(t, n, "credits", "pays", `"id": "second", "amount": 80`)
			wantAccounts(t, n, "pays", "used 200, from credits 100, spent 100, balance 30, debt 0")

			refund("refunds", 70, receipt)
			wantAccounts(t, n, "refunds", "used 130, from credits 30, spent 30, balance 20, debt 0")
			refund("refunds", 130, receipt)
			callFor(t, n, "take", "refunds", `"cost": 120`)
			refund("refunds", 200, receipt) // it can't reach the new take
			wantAccounts(t, n, "refunds", "used 120, from credits 20, spent 20, balance 30, debt 0")

			wantAccounts(t, n, "commits", "used 130, from credits 30, spent 30, balance 20, debt 0")
			ofCommit := settle("commits", "commit", `{"cost": 110}`)["receipt"]
			wantAccounts(t, n, "commits", "used 110, from credits 10, spent 10, balance 40, debt 0")
			refund("commits", 110, ofCommit)
			wantAccounts(t, n, "commits", "used 0, from credits 0, spent 0, balance 50, debt 0")

			settle("cancels", "cancel", "{}")
			wantAccounts(t, n, "cancels", "used 0, from credits 0, spent 0, balance 50, debt 0")
			settle("exceeds", "commit", `{"cost": 180}`)
			wantAccounts(t, n, "exceeds", "used 180, from credits 50, spent 50, balance 0, debt 30")
		}
		t.Run("upgrade", func(t *testing.T) {
			restartAs(t, n, current)
			finalize(t, newClient(t, []string{n.URL()}, client.WithToken(rootToken)))
			restartAs(t, n, current)
			goOn(t, n)
		})
		t.Run("restore", func(t *testing.T) {
			to := startNode(t, current, "--shards=2")
			command(t, to, "snapshot", "restore", file)
			goOn(t, to)
		})
	})
}

// callFor posts to an endpoint for a key of the policy "paid".
func callFor(t *testing.T, n *process.Node, endpoint, key, fields string) map[string]any {
	t.Helper()
	return mustCall(t, n, "POST /v1/"+endpoint, fmt.Sprintf(`{"policy": "paid", "key": %q, %s}`, key, fields))
}

func wantAccounts(t *testing.T, n *process.Node, key, want string) {
	t.Helper()
	var used, fromCredits, spent int64
	for _, row := range getAs[api.UsageList](t, n, "GET /v1/usage?policy=paid", "").Usage {
		if row.Key == key {
			used, fromCredits = used+row.Used, fromCredits+row.FromCredits
		}
	}
	credits := getAs[api.CreditList](t, n, "GET /v1/credits?policy=paid&key="+key, "")
	for _, g := range credits.Grants {
		spent += g.Spent
	}
	got := fmt.Sprintf("used %d, from credits %d, spent %d, balance %d, debt %d",
		used, fromCredits, spent, credits.Balance, credits.Debt)
	testutil.Equal(t, "the books of "+key, got, want)
}
