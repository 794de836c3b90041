//go:build check

package compat

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/cluster-test/process"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

const (
	payingKey = `"policy": "paid", "key": "acme"`
	payment   = `{` + payingKey + `, "id": "payment", "amount": 50, "reason": "top-up"}`
)

// The release also splits its shard, so the data is in shards that were forked.
func TestThePlansAndCreditsOfEachReleaseCarryOverWhole(t *testing.T) {
	forEach(t, built(releasesFrom("0.4.0")), func(t *testing.T, old *version) {
		n := startNode(t, old, "--shards=1")
		receipt := fillCredits(t, n)
		split(t, newClient(t, []string{n.URL()}, client.WithToken(rootToken)), 2)
		had := readCredits(t, n)
		testutil.Contains(t, "the facts", strings.Join(had, "\n"), ".plan = pro", ".balance = 20", ".from_credits = 30")
		file := filepath.Join(t.TempDir(), "backup.snap")
		command(t, n, "snapshot", "save", file)

		t.Run("upgrade", func(t *testing.T) {
			restartAs(t, n, current)
			wantAll(t, old, had, readCredits(t, n))
			finalize(t, newClient(t, []string{n.URL()}, client.WithToken(rootToken)))
			wantAll(t, old, had, readCredits(t, n))
			checkCreditsGoOn(t, n, receipt)
		})
		t.Run("restore", func(t *testing.T) {
			to := startNode(t, current, "--shards=1")
			command(t, to, "snapshot", "restore", file)
			wantAll(t, old, slices.DeleteFunc(had, changedByRestore.MatchString), readCredits(t, to))
			checkCreditsGoOn(t, to, receipt)
		})
	})
}

// fillCredits gives a key a plan and credits. It returns the receipt of a take that has spent some of both.
func fillCredits(t *testing.T, n *process.Node) (receipt any) {
	mustCall(t, n, "PUT /v1/policies/paid", `{"plans": {"pro": [{"name": "year", "rate": 100}]}, "limits": [
		{"name": "year", "algorithm": "fixed_window", "rate": 10, "per": "8736h", "keep": 2, "credits": true,
		"warn_at": ["50%", "80%"]},
		{"name": "burst", "rate": 1, "per": "8760h", "burst": 1000, "headroom": "20%"}]}`)
	mustCall(t, n, "PUT /v1/policies/paid/overrides", `{"key": "acme", "plan": "pro"}`)
	mustCall(t, n, "POST /v1/credits", payment)
	mustCall(t, n, "POST /v1/credits", `{`+payingKey+`, "id": "charged-back", "amount": 7}`)
	mustCall(t, n, "POST /v1/credits/void", `{`+payingKey+`, "id": "charged-back"}`)
	return mustCall(t, n, "POST /v1/take", `{`+payingKey+`, "cost": 130}`)["receipt"]
}

func readCredits(t *testing.T, n *process.Node) []string {
	return slices.Concat(
		read(t, n, "GET /v1/policies/paid", ""),
		read(t, n, "GET /v1/policies/paid/overrides", ""),
		read(t, n, "GET /v1/credits?policy=paid&key=acme", ""),
		read(t, n, "GET /v1/usage?policy=paid", ""),
		read(t, n, "POST /v1/peek", "{"+payingKey+"}"))
}

// checkCreditsGoOn checks that the id of a grant and a receipt still work.
func checkCreditsGoOn(t *testing.T, n *process.Node, receipt any) {
	t.Helper()
	again := getAs[api.CreditResponse](t, n, "POST /v1/credits", payment)
	testutil.Equal(t, "the same payment is a duplicate", again.Duplicate, true)
	mustCall(t, n, "POST /v1/refund", fmt.Sprintf(`{%s, "cost": 130, "receipt": %q}`, payingKey, receipt))
	list := getAs[api.CreditList](t, n, "GET /v1/credits?policy=paid&key=acme", "")
	testutil.Equal(t, "the credits after the refund", list.Balance, 50)
}
