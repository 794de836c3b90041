package edge_test

import (
	"encoding/json"
	"testing"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/server/edge"
)

func TestANodeAndAnEdgeEachSayWhatTheyAccept(t *testing.T) {
	t.Parallel()
	const (
		noRoute = `there is no route "/nowhere"`
		howTo   = `To take a token, send POST /v1/take with the JSON body {"policy":"api","key":"user:42"} ` +
			`and Content-Type: application/json`
		noPolicy = "query parameter policy is required"
		notBoth  = "set either key or tag, not both"
		oneKey   = "an edge lists only the credits of one key; set key, or ask the cluster"
	)
	h := startHome(t)
	e := startEdge(t, h.url, edge.Config{})
	detail := func(s site, request string) string {
		var p api.Problem
		testutil.Must(t, json.Unmarshal([]byte(s.send(t, request).body), &p))
		return p.Detail
	}
	for _, tc := range []struct{ request, node, edge string }{
		{"GET /nowhere",
			noRoute + ". " + howTo + ". GET /openapi.yaml describes all routes; " +
				"the health check is at /readyz, and the dashboard at /ui/",
			noRoute + " on an edge, which only decides takes; " +
				"use the cluster for everything else, and for the Go client and the command line. " + howTo},
		{"GET /v1/credits", noPolicy, noPolicy},
		{"GET /v1/credits?policy=p&key=k&tag=a", notBoth, notBoth},
		{"GET /v1/credits?policy=p&tag=", "query parameter tag must be a part of a key, such as acme", oneKey},
	} {
		testutil.Equal(t, "a node: "+tc.request, detail(h.site, tc.request), tc.node)
		testutil.Equal(t, "an edge: "+tc.request, detail(e, tc.request), tc.edge)
	}
}
