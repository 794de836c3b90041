package edge_test

import (
	"testing"

	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/server/edge"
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

func TestAnEdgeExplainsOnlyFallbacks(t *testing.T) {
	t.Parallel()
	h := startHome(t)
	h.mustPut(t, "billed", "limits: [{rate: 5, per: month, keep: 1}]")
	h.mustPut(t, "free", "limits: [{rate: 5, per: month}]")
	h.want(t, `PUT /v1/policies/free/overrides {"key":"k","action":"deny"}`, 201)
	e := startEdge(t, h.url, edge.Config{})
	e.want(t, `POST /v1/explain {"policy":"billed","key":"k","anonymous":true,"fallback":true}`, 400, "key-required")
	e.want(t, `POST /v1/explain {"policy":"free","key":"k","anonymous":true,"fallback":true}`, 200, `"override":null`)
	e.want(t, `POST /v1/explain {"policy":"free","key":"k"}`, 404, "use the cluster")
}

func TestACommitAtAnEdgeHasAReceiptForAllBudgets(t *testing.T) {
	t.Parallel()
	h := startHome(t)
	for _, name := range []string{"user", "org"} {
		h.mustPut(t, name, "limits: [{algorithm: fixed_window, rate: 100, per: month, keep: 1}]")
	}
	e := startEdge(t, h.url, edge.Config{})
	c, also := h.admin, client.Also("org", "{a}")
	r, err := c.Reserve(t.Context(), "user", "{a}ann", 10, also)
	testutil.Must(t, err)

	e.want(t, "POST /v1/reservations/"+r.ID+`/commit {"cost":30}`, 200, `"receipt":"rct_`, `.rct_`)

	r, err = c.Reserve(t.Context(), "user", "{a}ann", 10, also)
	testutil.Must(t, err)
	settled, err := r.Commit(t.Context(), 20)
	testutil.Must(t, err)
	for range 2 {
		_, err = c.RefundReceipt(t.Context(), "user", "{a}ann", settled.Receipt, also)
		testutil.Must(t, err)
	}
	h.want(t, "GET /v1/usage?policy=org&window=all", 200, `"used":30`, `"included":30`)
}
