package edge_test

import (
	"testing"

	"github.com/rlstore/rlstore/server/edge"
)

func TestAnEdgeServesABatchOfAnyOperations(t *testing.T) {
	t.Parallel()
	h := startHome(t)
	h.mustPut(t, "p", "limits: [{rate: 5, per: 1h}]")
	h.mustPut(t, "jobs", "limits: [{algorithm: concurrency, max: 1}]")
	e := startEdge(t, h.url, edge.Config{})
	e.want(t, `POST /v1/batch {"requests":[{"op":"take","policy":"p","key":"a","cost":2},`+
		`{"op":"peek","policy":"p","key":"b"},{"op":"peek","policy":"typo","key":"b"},`+
		`{"op":"acquire","policy":"jobs","key":"a"},{"op":"acquire","policy":"jobs","key":"a"}]}`,
		200, `"remaining":3`, `"used":0`, "unknown-policy", `"permit_id"`, `"allowed":false`)
}
