package httpapi

import (
	"reflect"
	"strings"
	"testing"

	"github.com/rlstore/rlstore/api"
)

func TestInvalidRequestsAreRejectedWithAReason(t *testing.T) {
	node := newTestNode(t)
	long := strings.Repeat("x", 513)
	for _, tc := range []struct {
		name, path, body string
		code             api.Code
		detail           string
	}{
		{"empty body", "/v1/take", "", api.InvalidRequest, "empty"},
		{"blank body", "/v1/take", " \n ", api.InvalidRequest, "empty"},
		{"not JSON", "/v1/take", "hello", api.InvalidRequest, "invalid JSON"},
		{"cut short", "/v1/take", `{"policy":"api"`, api.InvalidRequest, "invalid JSON"},
		{"trailing data", "/v1/take", `{"policy":"api","key":"k"} {}`, api.InvalidRequest, "invalid JSON"},
		{"trailing junk", "/v1/take", `{"policy":"api","key":"k"}]`, api.InvalidRequest, "invalid JSON"},
		{"an array", "/v1/take", `[]`, api.InvalidRequest, "the body must be an object"},
		{"a string", "/v1/take", `"x"`, api.InvalidRequest, "the body must be an object"},
		{"a number", "/v1/take", `1`, api.InvalidRequest, "the body must be an object"},
		{"null", "/v1/take", `null`, api.InvalidRequest, "the body can't be null"},
		{"unknown field", "/v1/take", `{"policy":"api","key":"k","kost":1}`, api.InvalidRequest, "unknown field kost"},
		{"unknown field with an escape", "/v1/take", `{"policy":"api","key":"k","k\u006fst":1}`, api.InvalidRequest, "kost"},
		{"field in another case", "/v1/take", `{"policy":"api","Key":"k"}`, api.InvalidRequest, "unknown field Key"},
		{"field twice", "/v1/take", `{"policy":"api","key":"k","key":"l"}`, api.InvalidRequest, "duplicate field key"},
		{"field twice with an escape", "/v1/take", `{"policy":"api","key":"k","k\u0065y":"l"}`, api.InvalidRequest, "duplicate field key"},
		{"null policy", "/v1/take", `{"policy":null,"key":"k"}`, api.InvalidRequest, "policy can't be null"},
		{"null key", "/v1/take", `{"policy":"api","key":null}`, api.InvalidRequest, "key can't be null"},
		{"null cost", "/v1/take", `{"policy":"api","key":"k","cost":null}`, api.InvalidRequest, "cost can't be null"},
		{"null limits", "/v1/take", `{"limits":null,"key":"k"}`, api.InvalidRequest, "limits can't be null"},
		{"key of the wrong type", "/v1/take", `{"policy":"api","key":7}`, api.InvalidRequest, "key must be a string"},
		{"policy of the wrong type", "/v1/take", `{"policy":["api"],"key":"k"}`, api.InvalidRequest, "policy must be a string"},
		{"cost of the wrong type", "/v1/take", `{"policy":"api","key":"k","cost":"1"}`, api.InvalidRequest, "cost must be a whole number"},
		{"cost true", "/v1/take", `{"policy":"api","key":"k","cost":true}`, api.InvalidRequest, "cost must be a whole number"},
		{"cost with a fraction", "/v1/take", `{"policy":"api","key":"k","cost":1.5}`, api.InvalidRequest, "cost must be a whole number"},
		{"cost 1.0", "/v1/take", `{"policy":"api","key":"k","cost":1.0}`, api.InvalidRequest, "cost must be a whole number"},
		{"cost with an exponent", "/v1/take", `{"policy":"api","key":"k","cost":1e3}`, api.InvalidRequest, "cost must be a whole number"},
		{"cost 0", "/v1/take", `{"policy":"api","key":"k","cost":0}`, api.InvalidRequest, "cost is 0"},
		{"negative cost", "/v1/take", `{"policy":"api","key":"k","cost":-1}`, api.InvalidRequest, "cost is -1"},
		{"cost over the bound", "/v1/take", `{"policy":"api","key":"k","cost":9007199254740992}`, api.InvalidRequest, "9007199254740992"},
		{"cost beyond 64 bits", "/v1/take", `{"policy":"api","key":"k","cost":99999999999999999999}`, api.InvalidRequest, "below 2^63"},
		{"cost over the burst", "/v1/take", `{"policy":"api","key":"k","cost":201}`, api.CostExceedsBurst, "201"},
		{"largest cost, over the burst", "/v1/take", `{"policy":"api","key":"k","cost":9007199254740991}`, api.CostExceedsBurst, "9007199254740991"},
		{"no key", "/v1/take", `{"policy":"api"}`, api.InvalidRequest, "key is required"},
		{"empty key", "/v1/take", `{"policy":"api","key":""}`, api.InvalidRequest, "0 bytes"},
		{"key of 513 bytes", "/v1/take", `{"policy":"api","key":"` + long + `"}`, api.InvalidRequest, "513 bytes"},
		{"key with a control character", "/v1/take", `{"policy":"api","key":"a\u0000b"}`, api.InvalidRequest, "control character"},
		{"key with DEL", "/v1/take", "{\"policy\":\"api\",\"key\":\"a\x7fb\"}", api.InvalidRequest, "control character"},
		{"key with C1", "/v1/take", `{"policy":"api","key":"a\u0085b"}`, api.InvalidRequest, "control character"},
		{"broken UTF-8", "/v1/take", "{\"policy\":\"api\",\"key\":\"a\xff\"}", api.InvalidRequest, "invalid UTF-8"},
		{"half a surrogate pair", "/v1/take", `{"policy":"api","key":"a\ud800b"}`, api.InvalidRequest, "surrogate"},
		{"the other half", "/v1/take", `{"policy":"api","key":"\udc00"}`, api.InvalidRequest, "surrogate"},
		{"two first halves", "/v1/take", `{"policy":"api","key":"\ud800\ud800"}`, api.InvalidRequest, "surrogate"},
		{"empty request id", "/v1/take", `{"policy":"api","key":"k","request_id":""}`, api.InvalidRequest, "request_id"},
		{"request id of 65 bytes", "/v1/take", `{"policy":"api","key":"k","request_id":"` + long[:65] + `"}`, api.InvalidRequest, "request_id has 65 bytes"},
		{"a wait over a day", "/v1/take", `{"policy":"api","key":"k","max_wait_ms":86400001}`, api.InvalidRequest, "max_wait_ms is 86400001; it must be 0 to 86400000"},
		{"a negative wait", "/v1/take", `{"policy":"api","key":"k","max_wait_ms":-1}`, api.InvalidRequest, "max_wait_ms is -1"},
		{"a wait that is not a number", "/v1/take", `{"policy":"api","key":"k","max_wait_ms":"1"}`, api.InvalidRequest, "max_wait_ms must be a whole number"},
		{"policy and limits", "/v1/take", `{"policy":"api","limits":[{"rate":1,"per":"1s"}],"key":"k"}`, api.InvalidRequest, "not both"},
		{"anonymous limits", "/v1/take", `{"limits":[{"rate":1,"per":"1s"}],"key":"k","anonymous":true}`, api.InvalidRequest, "anonymous only works with a policy"},
		{"neither policy nor limits", "/v1/take", `{"key":"k"}`, api.InvalidRequest, "policy is required"},
		{"empty policy", "/v1/take", `{"policy":"","key":"k"}`, api.UnknownPolicy, ""},
		{"unknown policy", "/v1/take", `{"policy":"nope","key":"k"}`, api.UnknownPolicy, `"nope"`},
		{"wrong limits", "/v1/take", `{"limits":[{"rate":1,"per":"1s","brust":2}],"key":"k"}`, api.InvalidPolicy, "brust"},
		{"limits of the wrong type", "/v1/take", `{"limits":"x","key":"k"}`, api.InvalidPolicy, "limits"},
		{"deny_status", "/v1/take?deny_status=500", `{"policy":"api","key":"k"}`, api.InvalidRequest, "deny_status"},
		{"deny_status twice", "/v1/take?deny_status=429&deny_status=403", `{"policy":"api","key":"k"}`, api.InvalidRequest, "deny_status"},
		{"deny_status of a batch", "/v1/take/batch?deny_status=429", `{"requests":[{"policy":"api","key":"k"}]}`, api.InvalidRequest, "deny_status"},
		{"consistency", "/v1/peek?consistency=eventual", `{"policy":"api","key":"k"}`, api.InvalidRequest, "consistency"},
		{"peek with a cost", "/v1/peek", `{"policy":"api","key":"k","cost":1}`, api.InvalidRequest, "unknown field cost"},
		{"stale peek of an unknown policy", "/v1/peek?consistency=stale", `{"policy":"nope","key":"k"}`, api.UnknownPolicy, ""},
		{"stale peek without a key", "/v1/peek?consistency=stale", `{"policy":"api"}`, api.InvalidRequest, "key"},
		{"reset with a request id", "/v1/reset", `{"policy":"api","key":"k","request_id":"x"}`, api.InvalidRequest, "unknown field request_id"},
		{"refund with a wait", "/v1/refund", `{"policy":"api","key":"k","max_wait_ms":0}`, api.InvalidRequest, "unknown field max_wait_ms"},
		{"refund of 0", "/v1/refund", `{"policy":"api","key":"k","cost":0}`, api.InvalidRequest, "cost is 0"},
		{"batch without requests", "/v1/take/batch", `{}`, api.InvalidRequest, "has 0 requests"},
		{"empty batch", "/v1/take/batch", `{"requests":[]}`, api.InvalidRequest, "has 0 requests"},
		{"10,001 requests", "/v1/take/batch", `{"requests":[` + strings.Repeat(`{"policy":"api","key":"k"},`, 10_000) + `{"policy":"api","key":"k"}]}`, api.InvalidRequest, "10001"},
		{"null request", "/v1/take/batch", `{"requests":[null]}`, api.InvalidRequest, "requests[0] can't be null"},
		{"unknown field of a request", "/v1/take/batch", `{"requests":[{"policy":"api","key":"k"},{"x":1}]}`, api.InvalidRequest, "requests[1].x"},
		{"key of the wrong type in a batch", "/v1/take/batch", `{"requests":[{"key":7}]}`, api.InvalidRequest, "requests[0].key must be a string"},
		{"atomic of the wrong type", "/v1/take/batch", `{"atomic":1,"requests":[]}`, api.InvalidRequest, "atomic must be true or false"},
		{"requests of the wrong type", "/v1/take/batch", `{"requests":{}}`, api.InvalidRequest, "requests must be an array"},
		{"deeply nested arrays", "/v1/take", strings.Repeat("[", 20_000), api.InvalidRequest, "invalid JSON"},
		{"nested limits", "/v1/take", `{"key":"k","limits":` + strings.Repeat("[", 5_000) + strings.Repeat("]", 5_000) + `}`, api.InvalidPolicy, "limits"},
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
		"10,000 requests":          {"/v1/take/batch", `{"requests":[` + strings.Repeat(`{"policy":"api","key":"k"},`, 9_999) + `{"policy":"api","key":"k"}]}`},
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

func TestRequestTypesHaveTheSameFieldsAsInPackageAPI(t *testing.T) {
	for _, pair := range [][2]reflect.Type{
		{reflect.TypeFor[takeBody](), reflect.TypeFor[api.TakeRequest]()},
		{reflect.TypeFor[batchBody](), reflect.TypeFor[api.BatchRequest]()},
		{reflect.TypeFor[keyBody](), reflect.TypeFor[api.KeyRequest]()},
		{reflect.TypeFor[costBody](), reflect.TypeFor[api.RefundRequest]()},
	} {
		if got, want := fieldNames(pair[0]), fieldNames(pair[1]); !reflect.DeepEqual(got, want) {
			t.Errorf("%s has the fields %v, but %s has %v", pair[0], got, pair[1], want)
		}
	}
}
