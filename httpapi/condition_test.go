package httpapi

import (
	"strings"
	"testing"

	"github.com/rlstore/rlstore/api"
)

func TestConditionsMatchAnyListedRevision(t *testing.T) {
	node := newTestNode(t)
	// The policy api has revision 2.
	for header, status := range map[string]int{
		`"2"`: 304, `"2", "7"`: 304, `"7","2"`: 304, `W/"2"`: 304, `"7", W/"2"`: 304, `"a,b" , "2"`: 304, `, "2",`: 304, `*`: 304,
		`"7"`: 200, `"7", "8"`: 200, `"22"`: 200, `"a, \"2\""`: 200, `2`: 200, ``: 200,
	} {
		if r := node.do("GET", "/v1/policies/api", "", "If-None-Match: "+header); r.StatusCode != status {
			t.Errorf("GET, If-None-Match: %s: got %s, want %d", header, r.Status, status)
		}
	}
	wantResponse(t, node.do("GET", "/v1/policies/api", "", `If-None-Match: "7"`, `If-None-Match: "2"`), 304)
	body := func(rate string) string {
		return strings.NewReplacer("new", "api", "5", rate).Replace(newPolicy)
	}
	wantProblem(t, node.do("PUT", "/v1/policies/api", body("5"), `If-Match: W/"2"`, jsonType), api.RevisionConflict, "")
	for i, headers := range [][]string{
		{`If-Match: "2", "3"`}, {`If-Match: "10","5"`}, {`If-Match: W/"10", "6"`}, {`If-Match: "8"`, `If-Match: "7"`},
	} {
		r := node.do("PUT", "/v1/policies/api", body("5"+strings.Repeat("0", i)), append(headers, jsonType)...)
		if r.StatusCode != 200 || r.Header.Get("ETag") != etag(uint64(5+i)) {
			t.Errorf("PUT, %s: got %s %s, want revision %d", headers, r.Status, r.body, 5+i)
		}
	}
	wantProblem(t, node.do("DELETE", "/v1/policies/api", "", `If-Match: "2", "7"`), api.RevisionConflict, "")
	wantResponse(t, node.do("DELETE", "/v1/policies/api", "", `If-Match: "2", "8"`), 204)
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
	wantProblem(t, node.do("PUT", "/v1/policies/new", newPolicy, "If-Match: *", "If-None-Match: *", jsonType),
		api.InvalidRequest, "not both")
}
