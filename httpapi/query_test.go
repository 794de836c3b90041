package httpapi

import (
	"net/http"
	"strings"
	"testing"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/policy/describe"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

func TestParameterWithoutValueIsTrue(t *testing.T) {
	for raw, want := range map[string]bool{
		"past": true, "past=": true, "past=true": true, "past=false": false, "": false,
	} {
		var q query
		testutil.Must(t, q.parse(raw, []string{"past"}))
		if got := q.flag("past", false); q.err != nil || got != want {
			t.Errorf("%q: %v, %v, want %v", raw, got, q.err, want)
		}
	}
}

func TestUnknownQueryParametersAreRejected(t *testing.T) {
	node := newTestNode(t)
	for _, r := range Routes {
		if r.forProxies() {
			continue // end users add parameters; see TestEndUsersCannotMakeACheckFail
		}
		path := strings.NewReplacer("{name}", "api", "{id}", "1").Replace(r.Path)
		detail := "this route has none"
		if len(r.Query) > 0 {
			detail = "use " + describe.Or(r.Query)
		}
		wantProblem(t, node.do(r.Method, path+"?deny_staus=429", ""), api.InvalidRequest, `"deny_staus"; `+detail)
	}
	wantProblem(t, node.get("/readyz?%zz"), api.InvalidRequest, "invalid query")
	wantResponse(t, node.get("/livez?verbose"), http.StatusOK)
}
