package httpapi

import (
	"fmt"
	"strings"
	"testing"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

func TestAReportCountsCompletelyOrNotAtAllAndChargesNothing(t *testing.T) {
	node := newTestNode(t)
	const good = `{"policy":"api","key":"k","source":"soft","allowed":2,"denied":7,"tokens":5,
		"denial":{"limit_name":"burst","limit":5,"cost":1,"policy_revision":1}}`
	report := func(tallies ...string) response {
		return node.post("/v1/tallies", `{"tallies":[`+strings.Join(tallies, ",")+`]}`)
	}
	for tally, want := range map[string]string{
		`{"policy":"api","source":"store"}`:                                           "source must be lease, soft or remembered",
		`{"policy":"api","source":"soft","denied":-1}`:                                "from 0 to 2^32-1",
		`{"policy":"api","source":"soft","key":"k","denied":1}`:                       "the limit's name",
		fmt.Sprintf(`{"policy":"api","source":"soft","key":"%0513d"}`, 0):             "key",
		strings.Repeat(good+",", api.MaxTallies-1) + `{"policy":"a","source":"soft"}`: "at most 2000 tallies",
	} {
		wantProblem(t, report(good, tally), api.InvalidRequest, want)
	}
	testutil.Equal(t, "the status", report(good, `{"policy":"unknown","source":"lease","denied":9}`).StatusCode, 204)
	wantFields(t, node.get("/v1/top"), 200, `{"keys":[{"policy":"api","key":"k","taken":5,"denied":7}]}`)
	wantFields(t, node.post("/v1/peek", `{"policy":"api","key":"k"}`), 200, `{"reset_after_ms":0}`)
}
