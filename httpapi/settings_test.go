package httpapi

import (
	"testing"

	"github.com/rlstore/rlstore/api"
)

func TestClusterEnforcementAppliesToTakes(t *testing.T) {
	node := newTestNode(t)
	wantJSON(t, node.do("GET", "/v1/cluster/enforcement", "").body, `{"enforcement":"enforce"}`)
	put := func(body, query string, headers ...string) response {
		return node.do("PUT", "/v1/cluster/enforcement"+query, body, append(headers, jsonType)...)
	}
	wantJSON(t, put(`{"enforcement":"shadow"}`, "?reason=a+trial", "X-Rlstore-Author: ann").body, `{"enforcement":"shadow","author":"ann","reason":"a trial","at":"2026-01-02T03:04:05Z","revision":4}`)
	wantJSON(t, node.do("GET", "/v1/cluster/enforcement", "").body, `{"enforcement":"shadow","author":"ann","reason":"a trial","at":"2026-01-02T03:04:05Z","revision":4}`)
	node.post("/v1/take", `{"policy":"slow","key":"k","cost":2}`)
	wantResponse(t, node.post("/v1/take", `{"policy":"slow","key":"k"}`), 200, `"shadowed":true`)
	wantProblem(t, put(`{}`, ""), api.InvalidRequest, "required")
	wantProblem(t, put(`{"enforcement":"on"}`, ""), api.InvalidRequest, "enforce, shadow, off")
	wantProblem(t, put(`{"enforcement":1}`, ""), api.InvalidRequest, "string")
	wantProblem(t, put(`{"enforcement":"off","reason":"x"}`, ""), api.InvalidRequest, "reason")
	node.set(func() { node.leader.Local = false })
	wantProblem(t, put(`{"enforcement":"off"}`, "", neverForward), api.NotLeader, "")
}
