package httpapi

import (
	"testing"

	"github.com/rlstore/rlstore/api"
)

const enforcementPath = "/v1/cluster/enforcement"

func TestEnforcementSaysWhoSetItAndWhy(t *testing.T) {
	node := newTestNode(t)
	wantJSON(t, node.get(enforcementPath).body, `{"enforcement":"enforce"}`)
	const want = `{"enforcement":"shadow","author":"ann","reason":"a trial","at":"2026-01-02T03:04:05Z","revision":5}`
	put := node.put(enforcementPath+"?reason=a+trial", `{"enforcement":"shadow"}`, "X-Rlstore-Author: ann")
	wantJSON(t, put.body, want)
	wantJSON(t, node.get(enforcementPath).body, want)
}

func TestInvalidEnforcementIsRejected(t *testing.T) {
	node := newTestNode(t)
	for body, detail := range map[string]string{
		`{}`:                                 "required",
		`{"enforcement":"on"}`:               "enforce, shadow, off",
		`{"enforcement":1}`:                  "string",
		`{"enforcement":"off","reason":"x"}`: "reason",
	} {
		wantProblem(t, node.put(enforcementPath, body), api.InvalidRequest, detail)
	}
}

func TestEnforcementRejectsConditionsInsteadOfIgnoringThem(t *testing.T) {
	node := newTestNode(t)
	for _, header := range []string{`If-Match: "1"`, "If-None-Match: *"} {
		got := node.put(enforcementPath, `{"enforcement":"off"}`, header)
		wantProblem(t, got, api.InvalidRequest, "only work for policies")
	}
}
