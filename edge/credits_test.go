package edge_test

import (
	"testing"

	"github.com/rlstore/rlstore/edge"
)

func TestAnEdgeSpendsAndListsCreditsButAddsNone(t *testing.T) {
	t.Parallel()
	h := startHome(t)
	h.mustPut(t, "p", "limits: [{algorithm: fixed_window, rate: 0, per: month, credits: true}]")
	e := startEdge(t, h.url, edge.Config{})
	const add = `POST /v1/credits {"policy":"p","key":"k","id":"a","amount":5}`
	e.want(t, add, 404, "use the cluster")
	h.want(t, add, 200, `"balance":5`, `"duplicate":false`)
	e.want(t, take("p"), 200, `"allowed":true`, `"credits":4`)
	e.want(t, "GET /v1/credits?policy=p&key=k", 200, `"balance":4`, `"spent":1`)
	e.want(t, "GET /v1/credits?policy=p", 400, "one key")
	e.want(t, "GET /v1/credits?policy=typo&key=k", 404, "unknown-policy")
	h.want(t, "GET /v1/credits?policy=p&key=", 400, "key must not be empty")
}
