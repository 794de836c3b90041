package httpapi

import (
	"testing"

	"github.com/rlstore/rlstore/api"
)

// Without enforcement, a cost above the burst is not an error.
func TestExplainAcceptsAnyCostWithoutEnforcement(t *testing.T) {
	for _, enforcement := range []string{"shadow", "off"} {
		node := newTestNode(t)
		node.put("/v1/cluster/enforcement", `{"enforcement":"`+enforcement+`"}`)
		const body = `{"policy":"two","key":"k","cost":11}`
		wantFields(t, node.post("/v1/take", body), 200, `{"allowed":true}`)
		wantFields(t, node.post("/v1/explain", body), 200, `{"passes":false,"cost":11,"limit":10,"remaining":10,
			"retry_after_ms":0,"binding":"second","enforcement":"`+enforcement+`"}`)
	}
}

// The cost does not matter for concurrency limits, so it can be above max.
func TestExplainIgnoresTheCostForPermits(t *testing.T) {
	node := newTestNode(t)
	node.put("/v1/policies/jobs",
		`{"limits":[{"name":"jobs","algorithm":"concurrency","max":2},{"name":"starts","rate":10,"per":"1h"}]}`)
	wantFields(t, node.post("/v1/explain", `{"policy":"jobs","key":"k","cost":5}`), 200, `{"passes":true}`)
}

func TestExplainAcceptsTheNameThatAnonymousTakesReport(t *testing.T) {
	node := newTestNode(t)
	node.put("/v1/policies/web", `{"limits":[{"rate":10,"per":"1h"}],"anonymous":{"limits":[{"rate":2,"per":"1h"}]}}`)
	wantFields(t, node.post("/v1/explain", `{"policy":"web:anonymous","key":"k"}`), 200, `{"passes":true,"limit":2}`)
}

func TestInvalidExplainRequestsAreRejected(t *testing.T) {
	node := newTestNode(t)
	for body, code := range map[string]api.Code{
		``:                                    api.InvalidRequest,
		`{}`:                                  api.InvalidRequest,
		`{"policy":"api"}`:                    api.InvalidRequest,
		`{"policy":"api","key":""}`:           api.InvalidRequest,
		`{"policy":"api","key":7}`:            api.InvalidRequest,
		`{"policy":"api","key":"k","x":1}`:    api.InvalidRequest,
		`{"policy":"none","key":"k"}`:         api.UnknownPolicy,
		`{"policy":"api","key":"k","cost":0}`: api.InvalidRequest,
		`{"policy":"api","key":"k","cost":9007199254740992}`: api.InvalidRequest,
		`{"policy":"api","key":"k","cost":201}`:              api.CostExceedsBurst,
		`{"policy":"api","key":"k","cost":"1"}`:              api.InvalidRequest,
	} {
		wantProblem(t, node.post("/v1/explain", body), code, "")
	}
}
