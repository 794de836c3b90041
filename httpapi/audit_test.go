package httpapi

import (
	"bytes"
	"errors"
	"strings"
	"testing"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/internal/wire"
	"github.com/rlstore/rlstore/observe/audit"
)

func newAuditedNode(t *testing.T) (*testNode, *bytes.Buffer) {
	log := new(bytes.Buffer)
	return newAuthNode(t, func(c *Config) { c.Audit = audit.NewLog(log, c.Registerer, c.Logger) }), log
}

func TestTheAuditLogHasEveryChange(t *testing.T) {
	node, log := newAuditedNode(t)
	ann := node.createToken("ann", api.RoleAdmin)
	limits := `"limits":[{"rate":1,"per":"1s"}]`
	for _, tc := range []struct{ method, path, body, want string }{
		{"PUT", "/v1/policies/p?reason=new", `{` + limits + `}`,
			`"action":"policy-put","policy":"p","reason":"new","result":"done"`},
		{"POST", "/v1/policies", `{"name":"q",` + limits + `}`, `"action":"policy-post","policy":"q","result":"done"`},
		{"POST", "/v1/policies/q/revert", `{"revision":10}`, `"action":"policy-revert","policy":"q","result":"done"`},
		{"PUT", "/v1/policies/p/overrides", `{"key":"vip","reason":"pays",` + limits + `}`,
			`"action":"override-put","policy":"p","override":"vip","reason":"pays",` +
				`"limits":[{"name":"default","algorithm":"token_bucket","rate":1,"per":"1s","burst":1}],"result":"done"`},
		{"DELETE", "/v1/policies/p/overrides?key=vip", "",
			`"action":"override-delete","policy":"p","override":"vip","result":"done"`},
		{"PATCH", "/v1/policies/p/overrides?force=true", `{"put":[{"network":"::1","action":"deny"}],"reason":"bots"}`,
			`"action":"override-edit","policy":"p","put":1,"reason":"bots","result":"done"`},
		{"DELETE", "/v1/policies/p/overrides?network=::1", "",
			`"action":"override-delete","policy":"p","network":"::1/128","result":"done"`},
		{"POST", "/v1/reset", `{"policy":"p","key":"k","keep_usage":false}`,
			`"action":"reset","policy":"p","key":"k","result":"done"`},
		{"POST", "/v1/reset", `{"policy":"p","key":"k","keep_usage":true}`,
			`"action":"reset","policy":"p","key":"k","keep_usage":true,"result":"done"`},
		{"PUT", "/v1/policies/paid", `{"limits":[{"algorithm":"fixed_window","rate":0,"per":"month","credits":true}]}`, `"action":"policy-put","policy":"paid","result":"done"`},
		{"POST", "/v1/credits", `{"policy":"paid","key":"k","id":"a","amount":5}`, `"action":"credit-add","policy":"paid","key":"k","grant":"a","amount":5,"result":"done"`},
		{"POST", "/v1/credits/void", `{"policy":"paid","key":"k","id":"a"}`, `"action":"credit-void","policy":"paid","key":"k","grant":"a","amount":5,"result":"done"`},
		{"POST", "/v1/unblock", `{"policy":"p","key":"k"}`, `"action":"unblock","policy":"p","key":"k","result":"done"`},
		{"POST", "/v1/usage", `{"policy":"p","usage":[{"key":"k","used":1}]}`,
			`"action":"usage-import","policy":"p","rows":1,"result":"done"`},
		{"POST", "/v1/reset", `{"policy":"none","key":"k","keep_usage":false}`,
			`"action":"reset","policy":"none","key":"k","result":"not_applied"`},
		{"DELETE", "/v1/policies/p?reason=old", "",
			`"action":"policy-delete","policy":"p","reason":"old","result":"done"`},
		{"DELETE", "/v1/policies/p", "",
			`"action":"policy-delete","policy":"p","result":"not_applied","error":"there is no policy \"p\""`},
		{"DELETE", "/v1/policies/p?purge=true", "", `"action":"policy-delete","policy":"p","purge":true,"result":"done"`},
		{"PUT", "/v1/cluster/settings", `{"bucket_memory":"2GiB"}`,
			`"action":"settings-put","bucket_memory":"2GiB","result":"done"`},
		{"PUT", "/v1/cluster/settings", `{"webhook_url":"http://ann:hush@hooks.invalid/in?t=hush"}`,
			`"action":"settings-put","webhook_url":"http://xxxxx@hooks.invalid/xxxxx?xxxxx","result":"done"`},
		{"PUT", "/v1/cluster/enforcement", `{"enforcement":"shadow"}`,
			`"action":"enforcement-put","enforcement":"shadow","result":"done"`},
		{"POST", "/v1/tokens", `{"name":"ci","role":"take"}`, `"action":"token-create","token":"ci","result":"done"`},
		{"DELETE", "/v1/tokens/ci", "", `"action":"token-revoke","token":"ci","result":"done"`},
		{"PUT", "/v1/snapshot?reason=drill", "",
			`"action":"snapshot-restore","reason":"drill","snapshot":"restored","revoked_tokens":["old"],"result":"done"`},
		{"POST", "/v1/snapshot/backups/b.snap/restore", "",
			`"action":"backup-restore","snapshot":"restored","backup":"b.snap","revoked_tokens":["old"],"result":"done"`},
		{"GET", "/v1/snapshot", "",
			`"action":"snapshot-save","snapshot":"saved with tokens","result":"done"`},
		{"PUT", "/v1/auth", `{"enabled":true}`, `"action":"auth-put","auth":"enabled","result":"done"`},
		{"POST", "/v1/cluster/members", `{"id":"n9","raft":"h:1","http":"http://h:2"}`,
			`"action":"member-add","member":"n9","result":"not_applied","error":"no response from h:1"`},
		{"DELETE", "/v1/cluster/members/n9", "",
			`"action":"member-remove","member":"n9","result":"not_applied","error":"there is no node n9"`},
		{"POST", "/v1/cluster/members/n9/replace", "",
			`"action":"member-replace","member":"n9","result":"not_applied","error":"node n9 still runs"`},
		{"POST", "/v1/cluster/members", `{"id":"n4","raft":"h4:9101","http":"http://h4:8101"}`,
			`"action":"member-add","member":"n4","result":"done"`},
		{"DELETE", "/v1/cluster/members/n2", "", `"action":"member-remove","member":"n2","result":"done"`},
		{"POST", "/v1/cluster/finalize-upgrade", "",
			`"action":"finalize-upgrade","upgrade":"finalized","result":"done"`},
		{"POST", "/v1/cluster/shards/0/transfer", `{"to":"n2"}`,
			`"action":"leader-transfer","member":"n2","shard":0,"result":"done"`},
		{"PUT", "/v1/cluster/settings", `{"replication_factor":3}`,
			`"action":"settings-put","replication_factor":"3","result":"done"`},
		{"POST", "/v1/cluster/split", `{"to":8}`, `"action":"split","shards":8,"result":"not_applied"`},
		{"POST", "/v1/cluster/cancel", `{"work":"split"}`, `"action":"cluster-cancel","work":"split","result":"done"`},
		{"POST", "/v1/node/drain", "", `"action":"node-drain","member":"n1","result":"done"`},
	} {
		start := log.Len()
		media := api.MediaJSON
		if strings.HasPrefix(tc.path, "/v1/snapshot?") {
			media = api.MediaSnapshot
		}
		got := node.do(tc.method, tc.path, tc.body, ann, "Content-Type: "+media)
		line := log.String()[start:]
		begin := `{"time":"2026-01-02T03:04:05Z","by":"ann","address":"127.0.0.1",` + tc.want
		end := `"request_id":"` + got.Header.Get("X-Request-Id") + "\"}\n"
		if !strings.HasPrefix(line, begin) || !strings.HasSuffix(line, end) || strings.Count(line, "\n") != 1 {
			t.Errorf("%s %s: %s, and the log has %s; want %s", tc.method, tc.path, got.Status, line, tc.want)
		}
	}
	for _, r := range Routes {
		privileged := r.Role == api.RoleWrite || r.Role == api.RoleAdmin
		if privileged && r.Method != "GET" && !strings.Contains(log.String(), `"action":"`+r.Name+`"`) {
			t.Errorf("the log has no line for the route %s", r.Name)
		}
	}
}

func TestResetsInABatchAreAudited(t *testing.T) {
	node, log := newAuditedNode(t)
	taker, writer := node.createToken("taker", api.RoleTake), node.createToken("writer", api.RoleWrite)
	batch := binaryBatch(wire.Op{Kind: wire.Take, Key: "a", Cost: 1}, wire.Op{Kind: wire.Reset, Key: "b"},
		wire.Op{Kind: wire.Reset, Key: "c"})
	log.Reset()
	node.post("/v1/take/batch", batch, taker, "Content-Type: "+api.MediaBatch)
	testutil.Equal(t, "the log after forbidden resets", log.String(), "")
	node.post("/v1/take/batch", batch, writer, "Content-Type: "+api.MediaBatch)
	testutil.Equal(t, "lines", strings.Count(log.String(), "\n"), 2)
	for _, key := range []string{"b", "c"} {
		testutil.Contains(t, "the log", log.String(),
			`"by":"writer","address":"127.0.0.1","action":"reset","policy":"api","key":"`+key+`","result":"done"`)
	}
}

func TestTakesReadsAndMalformedRequestsAreNotAudited(t *testing.T) {
	node, log := newAuditedNode(t)
	node.post("/v1/cluster/finalize-upgrade", "{", rootAuth)
	node.post("/v1/take", `{"policy":"api","key":"k"}`, rootAuth)
	node.get("/v1/policies", rootAuth)
	testutil.Equal(t, "the log", log.String(), "")
}

func TestTheAuditLogSaysIfAnOutcomeIsUnknown(t *testing.T) {
	node, log := newAuditedNode(t)
	node.set(func() { node.changeErr = api.NewProblem(api.OutcomeUnknown, "not confirmed") })
	node.do("DELETE", "/v1/policies/api", "", rootAuth)
	if !strings.Contains(log.String(), `"result":"unknown","error":"not confirmed"`) {
		t.Errorf("after an unknown outcome, the log has %s, want the result unknown", log)
	}
}

type fullDisk struct{}

func (fullDisk) Write([]byte) (int, error) { return 0, errors.New("no space left on device") }

func TestAFailureOfTheAuditLogIsVisible(t *testing.T) {
	node := newTestNode(t, func(c *Config) { c.Audit = audit.NewLog(fullDisk{}, c.Registerer, c.Logger) })
	node.do("DELETE", "/v1/policies/api", "")
	wantResponse(t, node.get("/metrics"), 200, "rlstore_audit_errors_total 1\n")
}
