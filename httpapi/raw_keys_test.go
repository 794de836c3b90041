package httpapi

import (
	"bytes"
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/internal/util/keyhash"
	"github.com/rlstore/rlstore/internal/wire"
	"github.com/rlstore/rlstore/limiter"
	"github.com/rlstore/rlstore/observe/audit"
)

const rawKey = "sk_live_1"

// paidPolicy returns an edit that stores the policy p, with a check if there are sources.
func paidPolicy(sources string) string {
	doc := `PUT  {"limits":[` + perSecond + `,{"name":"m","rate":9,"per":"month","keep":1,"credits":true}]`
	if sources != "" {
		doc += `,"check":{"key":[` + sources + `]}`
	}
	return doc + "}"
}

func keyEdit(path, key, fields string) string {
	return fmt.Sprintf(`POST /v1/%s {"policy":"p","key":%q%s}`, path, key, fields)
}

func takeFor(key string) string { return keyEdit("take", key, "") }
func banOf(key string) string   { return fmt.Sprintf(`PUT /overrides {"key":%q,"action":"ban"}`, key) }

func pauseOf(key string) string { return keyEdit("pause", key, `,"duration":"1h"`) }

func grantTo(key string, amount int) string {
	return keyEdit("credits", key, fmt.Sprintf(`,"id":"g%d","amount":%[1]d`, amount))
}

func importOf(key string, used int) string {
	return fmt.Sprintf(`POST /v1/usage {"policy":"p","usage":[{"key":%q,"limit_name":"m","used":%d}]}`, key, used)
}

func writesFor(key string) []string {
	return []string{
		keyEdit("reset", key, ""), keyEdit("unblock", key, ""), "DELETE /overrides?action=ban&key=" + key + " ",
		importOf(key, 0), importOf(key, 3), grantTo(key, 5), keyEdit("credits/void", key, `,"id":"g5"`), banOf(key),
		pauseOf(key),
	}
}

func (node *testNode) mustEdit(edits ...string) {
	node.t.Helper()
	for _, edit := range edits {
		if r := node.edit(edit, ""); r.StatusCode > 204 || strings.Contains(r.body, `"error"`) {
			node.t.Fatalf("%s: %s", edit, r.body)
		}
	}
}

// recordLogs returns what the shards of a node are asked to log from now on.
func (node *testNode) recordLogs() *bytes.Buffer {
	logs := new(bytes.Buffer)
	node.onSubmit(func(shard uint32, p *limiter.Proposal) {
		node.set(func() { logs.Write(p.Batch().Ops) })
		node.Node.Submit(shard, p)
	})
	return logs
}

func TestEveryWriteForARawKeyIsRefusedAndLeavesNoTrace(t *testing.T) {
	hash, bearer := keyhash.Of(rawKey), keyhash.Of("Bearer "+rawKey)
	for name, c := range map[string]struct {
		setup []string
		hash  string
	}{
		"a secret source":         {[]string{paidPolicy(`"secret:K","address"`)}, hash},
		"Authorization":           {[]string{paidPolicy(`"secret:Authorization"`)}, bearer},
		"a hash with usage":       {[]string{paidPolicy(""), takeFor(hash)}, hash},
		"a hash with credits":     {[]string{paidPolicy(""), grantTo(hash, 1)}, hash},
		"a hash with an override": {[]string{paidPolicy(""), banOf(hash)}, hash},
		"a hashed bearer token":   {[]string{paidPolicy(""), takeFor(bearer)}, bearer},
	} {
		t.Run(name, func(t *testing.T) {
			audited := new(bytes.Buffer)
			node := newTestNode(t, func(c *Config) { c.Audit = audit.NewLog(audited, c.Registerer, c.Logger) })
			node.mustEdit(c.setup...)
			logs, revision := node.recordLogs(), node.CatalogView().Revision
			for _, write := range writesFor(rawKey) {
				r := node.edit(write, "")
				testutil.Contains(t, write, r.body, c.hash)
				hasFlag := !strings.Contains(write, "/v1/usage") // 'usage import' has none
				testutil.Equal(t, "naming --secret in "+write, strings.Contains(r.body, "--secret"), hasFlag)
				wantWithout(t, r, rawKey)
			}
			wantResponse(t, node.edit(keyEdit("explain", rawKey, ""), ""), 200) // as the CLI does before it writes
			wantResponse(t, node.edit(keyEdit("explain", rawKey, `,"anonymous":true`), ""), 200)
			testutil.Equal(t, "the catalog's revision", node.CatalogView().Revision, revision)
			testutil.Equal(t, "what the shards have logged", logs.String(), "")
			testutil.Equal(t, "the audit log has the key", strings.Contains(audited.String(), rawKey), false)
			node.mustEdit(writesFor(c.hash)...)
		})
	}
}

func TestExplainingARawKeyKeepsItOutOfTheLog(t *testing.T) {
	node := newTestNode(t)
	node.mustEdit(paidPolicy(`"secret:K"`), takeFor(rawKey))
	logs := node.recordLogs()
	r := node.edit(keyEdit("explain", rawKey, ""), "")
	wantFields(t, r, 200, fmt.Sprintf(`{"passes":true,"used":1,"shard":%d}`, node.CatalogView().Route(api.Slot(rawKey))))
	wantWithout(t, r, "held")
	testutil.Equal(t, "what the shards have logged", logs.String(), "")
}

func TestWritesForOtherKeysPass(t *testing.T) {
	for name, edits := range map[string][]string{
		"a new key": append([]string{paidPolicy("")}, writesFor("ann")...),
		"a key with usage of its own": append([]string{paidPolicy(""), takeFor("ann"), takeFor(keyhash.Of("ann"))},
			grantTo("ann", 1), banOf("ann")),
		"an address": append([]string{paidPolicy(`"secret:K","address"`), takeFor(keyhash.Of("192.0.2.1"))},
			writesFor("192.0.2.1")...),
		"a second source": append([]string{paidPolicy(`"secret:K","header:User"`)}, writesFor("ann")...),
		"a tag":           {paidPolicy(`"secret:K"`), grantTo("{acme}", 5), keyEdit("reset", "{acme}:search", "")},
		"a shared pool": {"PUT  " + unbilled + somePool + "}", takeFor("bob"), keyEdit("reset", "ann", ""),
			banOf("ann")},
		"a list": {paidPolicy(""), takeFor(keyhash.Of("ann")),
			`PATCH /overrides {"put":[{"key":"ann","action":"ban"},{"key":"bob","action":"ban"}]}`},
	} {
		t.Run(name, func(t *testing.T) { newTestNode(t).mustEdit(edits...) })
	}
}

func TestWhatIsStoredUnderARawKeyCanBeRemoved(t *testing.T) {
	void := keyEdit("credits/void", "c", `,"id":"g5"`)
	node := newTestNode(t)
	node.mustEdit(paidPolicy(`"header:K"`), takeFor("a"), banOf("b"), grantTo("c", 5), importOf("d", 5),
		keyEdit("pause", "e", `,"duration":"1h"`))
	wantResponse(t, node.edit(paidPolicy(`"secret:K"`), "?force=true"), 200)
	wantResponse(t, node.edit(importOf("d", 6), ""), 200, "use its hash")
	node.mustEdit(keyEdit("reset", "a", `,"keep_usage":false`), "DELETE /overrides?action=ban&key=b ", void, void,
		importOf("d", 2), importOf("d", 0), keyEdit("unblock", "e", ""))
}

func TestAKeyInUseGetsCreditsAndPausesUntilItsHashHasARecord(t *testing.T) {
	for _, hash := range []string{keyhash.Of("acme"), keyhash.OfBearer("acme")} {
		node := newTestNode(t)
		node.mustEdit(paidPolicy(`"secret:K","address"`), takeFor("acme"), grantTo("acme", 5), pauseOf("acme"))
		node.mustEdit(takeFor(hash))
		for _, write := range []string{grantTo("acme", 6), pauseOf("acme")} {
			wantProblem(t, node.edit(write, ""), api.InvalidRequest, hash)
		}
	}
}

func TestSpentCreditsDoNotAdmitARawKey(t *testing.T) {
	const prepaid = `PUT  {"limits":[{"name":"m","rate":0,"per":"month","keep":1,"credits":true}]`
	node := newTestNode(t)
	node.mustEdit(prepaid+"}", grantTo(rawKey, 1), takeFor(rawKey))
	wantResponse(t, node.edit(prepaid+`,"check":{"key":["secret:K"]}}`, "?force=true"), 200)
	wantProblem(t, node.edit(grantTo(rawKey, 5000), ""), api.InvalidRequest, keyhash.Of(rawKey))
	node.mustEdit(keyEdit("reset", rawKey, ""), grantTo(keyhash.Of(rawKey), 5000))
}

func TestAVoidedGrantDoesNotAdmitARawKey(t *testing.T) {
	node := newTestNode(t)
	node.mustEdit(paidPolicy(""), grantTo(rawKey, 2), grantTo(keyhash.Of(rawKey), 2),
		keyEdit("credits/void", rawKey, `,"id":"g2"`))
	wantProblem(t, node.edit(grantTo(rawKey, 3), ""), api.InvalidRequest, "--secret")
	wantProblem(t, node.edit(banOf(rawKey), ""), api.NeedsForce, "--secret")
}

func TestAnImportWithARawKeyChangesNothing(t *testing.T) {
	node := newTestNode(t)
	node.mustEdit(paidPolicy(`"secret:K","address"`))
	r := node.post("/v1/usage", `{"policy":"p","usage":[{"key":"192.0.2.1","limit_name":"m","used":1},`+
		`{"key":"`+rawKey+`","limit_name":"m","used":1}]}`)
	wantFields(t, r, 200, `{"imported":0,"errors":[{"index":1}]}`)
}

// A shard replays the reply to a numbered batch by position, but the first attempt's reset gets the second refused.
func TestARefusalKeepsItsPlaceInANumberedBatch(t *testing.T) {
	node := newTestNode(t)
	node.mustEdit(`PUT  {"limits":[{"rate":5,"per":"1h"}],"pool":[{"rate":99,"per":"1h"}],"check":{"key":["secret:K"]}}`,
		takeFor(rawKey))
	send := func(seq uint64) []wire.Result {
		b := wire.Batch{Policies: []wire.PolicyRef{{Name: "p"}}, Session: wire.Session{ID: [16]byte{1}, Seq: seq}}
		b.Add(wire.Op{Kind: wire.Reset, Key: rawKey})
		b.Add(wire.Op{Kind: wire.Take, Key: "192.0.2.1", Cost: 1})
		body := string(wire.AppendBatch(nil, &b))
		return binaryResults(t, node.post("/v1/take/batch", body, "Content-Type: "+api.MediaBatch))
	}
	for range 2 {
		results := send(1)
		testutil.Equal(t, "the reset", results[0].Status, wire.StatusReset)
		testutil.Equal(t, "the take", results[1].Status, wire.StatusAllowed)
	}
	logs := node.recordLogs()
	results := send(2)
	testutil.Contains(t, "the next reset", results[0].Detail, "--secret")
	testutil.Equal(t, "the next take", results[1].Status, wire.StatusAllowed)
	testutil.Equal(t, "the log has the key", strings.Contains(logs.String(), rawKey), false)
	testutil.Equal(t, "the tokens left", node.remaining("p", "192.0.2.1"), 3)
}

func TestHashingAHeaderIsRefusedWhileSomethingWouldBeLeftBehind(t *testing.T) {
	t.Run("a key with a prefix", func(t *testing.T) { moveToHash(t, rawKey) })
	t.Run("a key that looks like a hash", func(t *testing.T) { moveToHash(t, strings.Repeat("ab", 16)) })
}

func moveToHash(t *testing.T, rawKey string) {
	hash, hashing := keyhash.Of(rawKey), paidPolicy(`"secret:K","address"`)
	node := newTestNode(t)
	node.mustEdit(paidPolicy(`"header:K","address"`), takeFor("192.0.2.1"), takeFor(rawKey), grantTo(rawKey, 5),
		banOf(rawKey),
		`POST /v1/usage {"policy":"p","usage":[{"key":"brief","limit_name":"a","used":1}]}`)
	for _, step := range []struct{ reason, remedy string }{
		{"the ban of a raw key", banOf(hash)},
		{"the credits of 1 raw key", grantTo(hash, 2)},
		{"the credits of 1 raw key", grantTo(hash, 3)},
		{"the usage of 1 raw key", importOf(hash, 1)},
	} {
		r := node.edit(hashing, "")
		wantProblem(t, r, api.NeedsForce, step.reason)
		wantWithout(t, r, rawKey)
		node.mustEdit(step.remedy)
	}
	node.mustEdit(hashing)
}

func TestOverridesUnderHashesDoNotBlockHashingAHeader(t *testing.T) {
	newTestNode(t).mustEdit(paidPolicy(`"header:K"`), banOf(keyhash.Of(rawKey)), paidPolicy(`"secret:K"`))
}

func TestTheUsageOfAddressesDoesNotBlockHashingAHeader(t *testing.T) {
	newTestNode(t).mustEdit(paidPolicy(""), takeFor("192.0.2.1"), takeFor("2001:db8::/64"), paidPolicy(`"secret:K"`))
}

func TestAnApplicationsTaggedKeysDoNotBlockHashingAHeader(t *testing.T) {
	newTestNode(t).mustEdit(paidPolicy(""), takeFor("{acme}ann"), grantTo("{acme}", 5), paidPolicy(`"secret:K"`))
}

func TestAHeaderWithCredentialsIsRefusedUnlessItIsStored(t *testing.T) {
	for _, header := range []string{"X-Api-Token", "Private-Token", "Cookie", "x_api_key", "X-Client-Secret"} {
		node, edit := newTestNode(t), paidPolicy(`"header:`+header+`"`)
		wantProblem(t, node.edit(edit, ""), api.NeedsForce, "use secret:")
		wantResponse(t, node.edit(edit, "?force=true"), 201)
		node.mustEdit(strings.Replace(edit, `"rate":9`, `"rate":10`, 1))
	}
	newTestNode(t).mustEdit(paidPolicy(`"header:X-Tenant-Key"`))
}

// unreadable is a node whose replicas never answer.
type unreadable struct{ *testNode }

func (unreadable) StalePeek(ctx context.Context, _ uint32, _ wire.Op, _ *policy.Set) ([]byte, time.Duration, error) {
	<-ctx.Done()
	return nil, 0, api.NewProblem(api.NoLeader, "the shard has no leader")
}

func newUnreadableNode(t *testing.T) *testNode {
	return newTestNode(t, func(c *Config) {
		node := c.Catalog.(*testNode)
		c.Limiter = limiter.New(limiter.Config{Catalog: node, Shards: unreadable{node}, Logger: c.Logger})
		t.Cleanup(c.Limiter.Close)
	})
}

func TestABanProceedsIfTheShardCannotSayWhetherItsKeyIsRaw(t *testing.T) {
	newUnreadableNode(t).mustEdit(paidPolicy(""), takeFor(keyhash.Of(rawKey)), banOf(rawKey), pauseOf("jobs"))
}

func TestCreditsAreNotSentToTheHashIfTheShardCannotSayWhetherTheirKeyIsInUse(t *testing.T) {
	node := newUnreadableNode(t)
	node.mustEdit(paidPolicy(`"secret:K"`), takeFor("acme"))
	r := node.edit(grantTo("acme", 5), "")
	wantProblem(t, r, api.NoLeader, "try again")
	wantWithout(t, r, keyhash.Of("acme"))
}
