package httpapi

import (
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

// withoutIDs returns a response or an error without the fields that differ between two requests, and its hold's ID.
func withoutIDs(t *testing.T, raw []byte) (text, holdID string) {
	var fields map[string]any
	testutil.Must(t, json.Unmarshal(raw, &fields))
	if problem, ok := fields["error"].(map[string]any); ok {
		fields = problem
	}
	for _, name := range []string{"permit_id", "reservation_id"} {
		if id, ok := fields[name].(string); ok {
			holdID, fields[name] = id, "ID"
		}
	}
	for _, name := range []string{"commit", "instance", "request_id", "receipt"} {
		delete(fields, name)
	}
	return fmt.Sprint(fields), holdID
}

func TestEachOperationOfABatchGetsTheResponseOfItsOwnRoute(t *testing.T) {
	const policies = `{name: p, limits: [{rate: 5, per: 1h}]}
---
{name: jobs, limits: [{algorithm: concurrency, max: 1}]}`
	single, batched := newTestNode(t), newTestNode(t)
	single.addPolicies(policies)
	batched.addPolicies(policies)
	const key, job = `"policy":"p","key":"k"`, `"policy":"jobs","key":"k"`
	var singleID, batchedID string
	for _, step := range []struct{ op, path, fields string }{
		{"take", "take", key + `,"cost":2`},
		{"take", "take", key + `,"cost":4`},
		{"take", "take", key + `,"cost":6`},
		{"take", "take", key + `,"ttl":"1s"`},
		{"take", "take", `"policy":"typo","key":"k"`},
		{"peek", "peek", key},
		{"refund", "refund", key},
		{"reserve", "reservations", key + `,"cost":2.0`},
		{"reservation-renew", "reservations/ID/renew", `"ttl":"1m"`},
		{"reservation-commit", "reservations/ID/commit", ""},
		{"reservation-commit", "reservations/ID/commit", `"cost":1`},
		{"reservation-cancel", "reservations/ID/cancel", ""},
		{"reserve", "reservations", key},
		{"reservation-cancel", "reservations/ID/cancel", ""},
		{"acquire", "permits", job},
		{"acquire", "permits", job},
		{"permit-renew", "permits/ID/renew", ""},
		{"permit-release", "permits/ID/release", ""},
		{"permit-release", "permits/ID/release", ""},
	} {
		own := single.do("POST", "/v1/"+strings.Replace(step.path, "ID", singleID, 1), "{"+step.fields+"}", jsonType)
		want, id := withoutIDs(t, []byte(own.body))
		if id != "" {
			singleID = id
		}
		item := `"op":"` + step.op + `"`
		if strings.Contains(step.path, "ID") {
			item += `,"id":"` + batchedID + `"`
		}
		item = strings.TrimSuffix(item+","+step.fields, ",")
		r := batched.do("POST", "/v1/batch", `{"requests":[{"op":"peek","policy":"p","key":"other"},{"op":"reset"},{`+
			item+`},{"op":"take","policy":"p","key":"`+fmt.Sprint(len(item), step.op)+`"}]}`, jsonType)
		wantResponse(t, r, http.StatusOK)
		var batch struct{ Results []json.RawMessage }
		testutil.Must(t, json.Unmarshal([]byte(r.body), &batch))
		got, id := withoutIDs(t, batch.Results[2])
		if id != "" {
			batchedID = id
		}
		testutil.Equal(t, item, got, want)
		testutil.Contains(t, "the peek", string(batch.Results[0]), `"key":"other"`, `"used":0`)
		testutil.Contains(t, "the reset", string(batch.Results[1]), "invalid-request", "it must be acquire")
		testutil.Contains(t, "the take", string(batch.Results[3]), `"allowed":true`)
	}
}

func TestResultsOfOneKindDoNotShareMemory(t *testing.T) {
	node := newTestNode(t)
	node.addPolicies(`{name: p, limits: [{rate: 5, per: 1h}]}`)
	wantResponse(t, node.do("POST", "/v1/take", `{"policy":"p","key":"a","cost":3}`, jsonType), http.StatusOK)
	r := node.do("POST", "/v1/batch",
		`{"requests":[{"op":"peek","policy":"p","key":"a"},{"op":"peek","policy":"p","key":"b"}]}`, jsonType)
	wantResponse(t, r, http.StatusOK, `"key":"a","limit":5,"remaining":2`, `"used":3`, `"used":0`)
	wantResponse(t, node.do("POST", "/v1/batch", `{"requests":[]}`, jsonType), http.StatusBadRequest, "0 requests")
}

func TestAReadTokenCanOnlyPeekInABatch(t *testing.T) {
	node := newAuthNode(t)
	node.addPolicies(`{name: p, limits: [{rate: 5, per: 1h}]}`)
	reader := node.createToken("reader", api.RoleRead)
	for _, op := range []string{"take", "refund", "reserve", "acquire"} {
		r := node.do("POST", "/v1/batch",
			`{"requests":[{"op":"`+op+`","policy":"p","key":"a"},{"op":"peek","policy":"p","key":"a"}]}`, jsonType, reader)
		wantResponse(t, r, http.StatusOK, `"code":"forbidden"`, `"key":"a","limit":5,"remaining":5`)
	}
}
