package group

import (
	"context"
	"testing"

	"github.com/rlstore/rlstore/fsm/catalogfsm"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

// During an upgrade, nodes of two versions exchange these messages. Package catalogfsm records the commands,
// policies, overrides and tokens in full.
func TestThisVersionAndTheLastReleaseUnderstandEachOther(t *testing.T) {
	const id = `"n2#5123421f"`
	wantCall(t, (*Group).transferAsLeader, `"n2"`, id)
	wantCall(t, (*Group).pinAsLeader, id, `{}`)
	wantCall(t, (*Group).addMemberAsLeader, `{"id": `+id+`, "raft": "n2:9101", "http": "http://n2:8101"}`, `{}`)
	wantCall(t, (*Group).checkRemovalAsLeader, `"n2"`, id)
	wantCall(t, (*Group).removeMemberAsLeader, id, `{}`)
	wantCall(t, (*Group).demoteAsLeader, id, `{"group": 1, "term": 2, "index": 3, "returning": true}`)
	wantCall(t, (*Group).releaseAsLeader, id, `true`)
	wantCall(t, (*Group).lastCommandAsLeader, `{}`, `7`)
	wantCall(t, (*Group).barrierAsLeader, `{}`, `7`)
	wantCall(t, (*Catalog).lend, `7`, `[{"index": 8, "data": "AQI="}]`)
	wantCall(t, (*Shard).addChunkAsLeader, `{"id": 5, "number": 1, "data": "AQI="}`, `{}`)

	const limits = `"limits": [{"name": "l", "algorithm": "token_bucket", "rate": 1, "per": "1s", "burst": 2}]`
	const result = `{"revision": 5,
		"policy": {"name": "api", ` + limits + `,
			"mode": "strict", "on_unavailable": "closed", "enforcement": "enforce"},
		"created": true, "unchanged": true,
		"err": {"type": "t", "title": "t", "status": 409, "code": "conflict", "retryable": false,
			"outcome": "not_applied"},
		"override": {"key": "vip", ` + limits + `}, "policy_revision": 4,
		"edit": {"revision": 4, "created": 1, "updated": 2, "unchanged": 3, "deleted": 4},
		"token": {"name": "ci", "role": "admin", "namespaces": ["shop"], "created_at": "2026-01-01T00:00:00Z"}}`
	testutil.SharesJSON[catalogfsm.Result](t, result)
	testutil.SharesJSON[changeReply](t, `{"index": 7, "result": `+result+`}`)
}

// wantCall checks the recorded request and reply of a call that the leader answers with the given method.
func wantCall[G, Req, Resp any](t *testing.T, _ func(G, context.Context, Req) (Resp, error), request, reply string) {
	t.Helper()
	testutil.SharesJSON[Req](t, request)
	testutil.SharesJSON[Resp](t, reply)
}
