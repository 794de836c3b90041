package httpapi

import (
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/testutil"
)

// batchOfSize returns the JSON of a batch of n takes.
func batchOfSize(n int) string {
	const take = `{"policy":"api","key":"k"}`
	return `{"requests":[` + strings.Repeat(take+",", n-1) + take + `]}`
}

func TestInvalidTakesAreRejectedWithAReason(t *testing.T) {
	node := newTestNode(t)
	long := strings.Repeat("x", 513)
	for _, tc := range []struct{ name, body, detail string }{
		{"empty body", "", "empty"},
		{"blank body", " \n ", "empty"},
		{"not JSON", "hello", "invalid JSON"},
		{"cut short", `{"policy":"api"`, "invalid JSON"},
		{"trailing data", `{"policy":"api","key":"k"} {}`, "invalid JSON"},
		{"trailing junk", `{"policy":"api","key":"k"}]`, "invalid JSON"},
		{"an array", `[]`, "the body must be an object"},
		{"a string", `"x"`, "the body must be an object"},
		{"a number", `1`, "the body must be an object"},
		{"null", `null`, "the body can't be null"},
		{"unknown field", `{"policy":"api","key":"k","kost":1}`, "unknown field kost"},
		{"unknown field with an escape", `{"policy":"api","key":"k","k\u006fst":1}`, "kost"},
		{"field in another case", `{"policy":"api","Key":"k"}`, "unknown field Key"},
		{"field twice", `{"policy":"api","key":"k","key":"l"}`, "duplicate field key"},
		{"field twice with an escape", `{"policy":"api","key":"k","k\u0065y":"l"}`, "duplicate field key"},
		{"null policy", `{"policy":null,"key":"k"}`, "policy can't be null"},
		{"null key", `{"policy":"api","key":null}`, "key can't be null"},
		{"null cost", `{"policy":"api","key":"k","cost":null}`, "cost can't be null"},
		{"null limits", `{"limits":null,"key":"k"}`, "limits can't be null"},
		{"key of the wrong type", `{"policy":"api","key":7}`, "key must be a string"},
		{"policy of the wrong type", `{"policy":["api"],"key":"k"}`, "policy must be a string"},
		{"cost of the wrong type", `{"policy":"api","key":"k","cost":"1"}`, "cost must be a whole number"},
		{"cost true", `{"policy":"api","key":"k","cost":true}`, "cost must be a whole number"},
		{"cost with a fraction", `{"policy":"api","key":"k","cost":1.5}`, "cost must be a whole number"},
		{"cost 1.0", `{"policy":"api","key":"k","cost":1.0}`, "cost must be a whole number"},
		{"cost with an exponent", `{"policy":"api","key":"k","cost":1e3}`, "cost must be a whole number"},
		{"cost 0", `{"policy":"api","key":"k","cost":0}`, "cost is 0"},
		{"negative cost", `{"policy":"api","key":"k","cost":-1}`, "cost is -1"},
		{"cost over the bound", `{"policy":"api","key":"k","cost":9007199254740992}`, "9007199254740992"},
		{"cost beyond 64 bits", `{"policy":"api","key":"k","cost":99999999999999999999}`, "below 2^63"},
		{"no key", `{"policy":"api"}`, "key is required"},
		{"empty key", `{"policy":"api","key":""}`, "0 bytes"},
		{"key of 513 bytes", `{"policy":"api","key":"` + long + `"}`, "513 bytes"},
		{"key with a control character", `{"policy":"api","key":"a\u0000b"}`, "control character"},
		{"key with DEL", "{\"policy\":\"api\",\"key\":\"a\x7fb\"}", "control character"},
		{"key with C1", `{"policy":"api","key":"a\u0085b"}`, "control character"},
		{"broken UTF-8", "{\"policy\":\"api\",\"key\":\"a\xff\"}", "invalid UTF-8"},
		{"half a surrogate pair", `{"policy":"api","key":"a\ud800b"}`, "surrogate"},
		{"the other half", `{"policy":"api","key":"\udc00"}`, "surrogate"},
		{"two first halves", `{"policy":"api","key":"\ud800\ud800"}`, "surrogate"},
		{"empty request id", `{"policy":"api","key":"k","request_id":""}`, "request_id"},
		{"request id of 65 bytes", `{"policy":"api","key":"k","request_id":"` + long[:65] + `"}`, "request_id has 65 bytes"},
		{"a wait over a day", `{"policy":"api","key":"k","max_wait_ms":86400001}`, "max_wait_ms is 86400001; it must be 0 to 86400000"},
		{"a negative wait", `{"policy":"api","key":"k","max_wait_ms":-1}`, "max_wait_ms is -1"},
		{"a wait that is not a number", `{"policy":"api","key":"k","max_wait_ms":"1"}`, "max_wait_ms must be a whole number"},
		{"policy and limits", `{"policy":"api","limits":[{"rate":1,"per":"1s"}],"key":"k"}`, "not both"},
		{"anonymous limits", `{"limits":[{"rate":1,"per":"1s"}],"key":"k","anonymous":true}`, "anonymous only works with a policy"},
		{"neither policy nor limits", `{"key":"k"}`, "policy is required"},
		{"deeply nested arrays", strings.Repeat("[", 20_000), "invalid JSON"},
	} {
		t.Run(tc.name, func(t *testing.T) { wantProblem(t, node.post("/v1/take", tc.body), api.InvalidRequest, tc.detail) })
	}
}

func TestEachRouteChecksItsOwnFieldsAndParameters(t *testing.T) {
	node := newTestNode(t)
	for _, tc := range []struct{ name, path, body, detail string }{
		{"deny_status", "/v1/take?deny_status=500", `{"policy":"api","key":"k"}`, "deny_status"},
		{"deny_status twice", "/v1/take?deny_status=429&deny_status=403", `{"policy":"api","key":"k"}`, "deny_status"},
		{"deny_status of a batch", "/v1/take/batch?deny_status=429", `{"requests":[{"policy":"api","key":"k"}]}`, "deny_status"},
		{"consistency", "/v1/peek?consistency=eventual", `{"policy":"api","key":"k"}`, "consistency"},
		{"peek with a cost", "/v1/peek", `{"policy":"api","key":"k","cost":1}`, "unknown field cost"},
		{"stale peek without a key", "/v1/peek?consistency=stale", `{"policy":"api"}`, "key"},
		{"reset with a request id", "/v1/reset", `{"policy":"api","key":"k","request_id":"x"}`, "unknown field request_id"},
		{"refund with a wait", "/v1/refund", `{"policy":"api","key":"k","max_wait_ms":0}`, "unknown field max_wait_ms"},
		{"refund of 0", "/v1/refund", `{"policy":"api","key":"k","cost":0}`, "cost is 0"},
		{"batch without requests", "/v1/take/batch", `{}`, "has 0 requests"},
		{"empty batch", "/v1/take/batch", `{"requests":[]}`, "has 0 requests"},
		{"10,001 requests", "/v1/take/batch", batchOfSize(10_001), "10001"},
		{"null request", "/v1/take/batch", `{"requests":[null]}`, "requests[0] can't be null"},
		{"unknown field of a request", "/v1/take/batch", `{"requests":[{"policy":"api","key":"k"},{"x":1}]}`, "requests[1].x"},
		{"key of the wrong type in a batch", "/v1/take/batch", `{"requests":[{"key":7}]}`, "requests[0].key must be a string"},
		{"atomic of the wrong type", "/v1/take/batch", `{"atomic":1,"requests":[]}`, "atomic must be true or false"},
		{"requests of the wrong type", "/v1/take/batch", `{"requests":{}}`, "requests must be an array"},
	} {
		t.Run(tc.name, func(t *testing.T) { wantProblem(t, node.post(tc.path, tc.body), api.InvalidRequest, tc.detail) })
	}
}

func TestSomeMistakesHaveTheirOwnProblemCode(t *testing.T) {
	node := newTestNode(t)
	nested := strings.Repeat("[", 5_000) + strings.Repeat("]", 5_000)
	for _, tc := range []struct {
		name, path, body string
		code             api.Code
		detail           string
	}{
		{"cost over the burst", "/v1/take", `{"policy":"api","key":"k","cost":201}`, api.CostExceedsBurst, "201"},
		{"largest cost", "/v1/take", `{"policy":"api","key":"k","cost":9007199254740991}`, api.CostExceedsBurst, "9007199254740991"},
		{"empty policy", "/v1/take", `{"policy":"","key":"k"}`, api.UnknownPolicy, ""},
		{"unknown policy", "/v1/take", `{"policy":"nope","key":"k"}`, api.UnknownPolicy, `"nope"`},
		{"wrong limits", "/v1/take", `{"limits":[{"rate":1,"per":"1s","brust":2}],"key":"k"}`, api.InvalidPolicy, "brust"},
		{"limits of the wrong type", "/v1/take", `{"limits":"x","key":"k"}`, api.InvalidPolicy, "limits"},
		{"stale peek of an unknown policy", "/v1/peek?consistency=stale", `{"policy":"nope","key":"k"}`, api.UnknownPolicy, ""},
		{"nested limits", "/v1/take", `{"key":"k","limits":` + nested + `}`, api.InvalidPolicy, "limits"},
		{"5 MiB", "/v1/take", `{"policy":"api","key":"` + strings.Repeat("x", 5<<20) + `"}`, api.PayloadTooLarge, "4194304"},
	} {
		t.Run(tc.name, func(t *testing.T) { wantProblem(t, node.post(tc.path, tc.body), tc.code, tc.detail) })
	}
}

func TestBorderlineRequestsAreAccepted(t *testing.T) {
	node := newTestNode(t)
	long := strings.Repeat("x", 512)
	for name, tc := range map[string]struct{ path, body string }{
		"key of 512 bytes":         {"/v1/take", `{"policy":"api","key":"` + long + `"}`},
		"request id of 64 bytes":   {"/v1/take", `{"policy":"api","key":"k","request_id":"` + long[:64] + `"}`},
		"a surrogate pair":         {"/v1/take", `{"policy":"api","key":"\ud83d\ude00"}`},
		"white space":              {"/v1/take", " {\n\t\"policy\" : \"api\" ,\r\n \"key\" : \"k\" } \n"},
		"an escaped field name":    {"/v1/take", `{"policy":"api","k\u0065y":"k"}`},
		"10,000 requests":          {"/v1/take/batch", batchOfSize(10_000)},
		"an explicit linearizable": {"/v1/peek?consistency=linearizable", `{"policy":"api","key":"k"}`},
	} {
		t.Run(name, func(t *testing.T) { wantResponse(t, node.post(tc.path, tc.body), 200) })
	}
}

func TestRequestIDCannotBeReusedForAnotherTake(t *testing.T) {
	node := newTestNode(t)
	node.post("/v1/take", `{"policy":"api","key":"k","request_id":"x"}`)
	wantProblem(t, node.post("/v1/take", `{"policy":"api","key":"k","cost":2,"request_id":"x"}`), api.RequestIDReused, "x")
}

func TestBodiesHaveTheFieldsOfTheRequestsInPackageAPI(t *testing.T) {
	fields := func(v any) string {
		return strings.Join(slices.Sorted(slices.Values(fieldNames(reflect.TypeOf(v)))), " ")
	}
	for _, pair := range [][2]any{
		{takeBody{}, api.TakeRequest{}}, {batchBody{}, api.BatchRequest{}}, {keyBody{}, api.KeyRequest{}},
		{costBody{}, api.RefundRequest{}}, {permitBody{}, api.PermitRequest{}}, {reservationBody{}, api.ReservationRequest{}},
		{settleBody{}, api.SettleRequest{}}, {renewBody{}, api.RenewRequest{}}, {explainBody{}, api.ExplainRequest{}},
		{tokenBody{}, api.NewToken{}}, {transferBody{}, api.TransferRequest{}},
	} {
		testutil.Equal(t, fmt.Sprintf("the fields of %T", pair[0]), fields(pair[0]), fields(pair[1]))
	}
}
