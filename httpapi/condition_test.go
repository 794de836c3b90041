package httpapi

import (
	"strings"
	"testing"

	"github.com/rlstore/rlstore/api"
)

func TestConditionsMatchAnyListedRevision(t *testing.T) {
	node := newTestNode(t)
	// The policy api has revision 1.
	for header, status := range map[string]int{
		`"1"`: 304, `"1", "6"`: 304, `"6","1"`: 304, `W/"1"`: 304, `"6", W/"1"`: 304, `"a,b" , "1"`: 304, `, "1",`: 304, `*`: 304,
		`"6"`: 200, `"6", "7"`: 200, `"11"`: 200, `"a, \"1\""`: 200, `1`: 200, ``: 200,
	} {
		if r := node.do("GET", "/v1/policies/api", "", "If-None-Match: "+header); r.StatusCode != status {
			t.Errorf("GET, If-None-Match: %s: got %s, want %d", header, r.Status, status)
		}
	}
	wantResponse(t, node.do("GET", "/v1/policies/api", "", `If-None-Match: "6"`, `If-None-Match: "1"`), 304)
	body := func(rate string) string {
		return strings.NewReplacer("new", "api", "5", rate).Replace(newPolicy)
	}
	wantProblem(t, node.do("PUT", "/v1/policies/api", body("5"), `If-Match: W/"1"`, jsonType), api.RevisionConflict, "")
	for i, headers := range [][]string{{`If-Match: "1", "2"`}, {`If-Match: "9","4"`}, {`If-Match: W/"9", "5"`}, {`If-Match: "7"`, `If-Match: "6"`}} {
		r := node.do("PUT", "/v1/policies/api", body("5"+strings.Repeat("0", i)), append(headers, jsonType)...)
		if r.StatusCode != 200 || r.Header.Get("ETag") != etag(uint64(4+i)) {
			t.Errorf("PUT, %s: got %s %s, want revision %d", headers, r.Status, r.body, 4+i)
		}
	}
	wantProblem(t, node.do("DELETE", "/v1/policies/api", "", `If-Match: "1", "6"`), api.RevisionConflict, "")
	wantResponse(t, node.do("DELETE", "/v1/policies/api", "", `If-Match: "1", "7"`), 204)
}

func TestInvalidConditionsAreRejected(t *testing.T) {
	node := newTestNode(t)
	for _, tc := range []struct {
		header string
		code   api.Code
	}{
		{`If-Match: 7`, api.InvalidRequest},
		{`If-Match: "7`, api.InvalidRequest},
		{`If-Match: "`, api.InvalidRequest},
		{`If-Match: "7" "8"`, api.InvalidRequest},
		{`If-Match: "7", 8`, api.InvalidRequest},
		{`If-Match: "7", *`, api.InvalidRequest},
		{`If-Match: "7 8"`, api.InvalidRequest},
		{`If-Match: ,`, api.InvalidRequest},
		{`If-Match: W/7`, api.InvalidRequest},
		{`If-Match: "1", "2", "3", "4", "5", "6", "7", "8", "9"`, api.InvalidRequest},
		{`If-Match: W/"7"`, api.RevisionConflict},
		{`If-Match: "7", "8"`, api.RevisionConflict},
		{`If-Match: "a,b"`, api.RevisionConflict},
		{`If-Match: "x"`, api.RevisionConflict},
		{`If-Match: "07"`, api.RevisionConflict},
		{`If-Match: "-1"`, api.RevisionConflict},
		{`If-Match: ""`, api.RevisionConflict},
		{`If-Match: "99999999999999999999"`, api.RevisionConflict},
		{`If-None-Match: "7"`, api.InvalidRequest},
		{`If-None-Match: *, "7"`, api.InvalidRequest},
	} {
		wantProblem(t, node.do("PUT", "/v1/policies/new", newPolicy, tc.header, jsonType), tc.code, "")
	}
	wantProblem(t, node.do("DELETE", "/v1/policies/new", "", "If-None-Match: *"), api.InvalidRequest, "If-Match")
	wantProblem(t, node.do("PUT", "/v1/policies/new", newPolicy, "If-Match: *", "If-None-Match: *", jsonType), api.InvalidRequest, "not both")
}
