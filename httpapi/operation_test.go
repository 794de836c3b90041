package httpapi

import (
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/internal/wire"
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
		{"cost 0", `{"policy":"api","key":"k","cost":0}`, "cost is 0"},
		{"negative cost", `{"policy":"api","key":"k","cost":-1}`, "cost is -1"},
		{"cost over the bound", `{"policy":"api","key":"k","cost":9007199254740992}`, "9007199254740992"},
		{"no key", `{"policy":"api"}`, "key is required"},
		{"empty key", `{"policy":"api","key":""}`, "must not be empty"},
		{"key of 513 bytes", `{"policy":"api","key":"` + long + `"}`, "513 bytes"},
		{"key with a control character", `{"policy":"api","key":"a\u0000b"}`, "control character"},
		{"key with DEL", "{\"policy\":\"api\",\"key\":\"a\x7fb\"}", "control character"},
		{"key with C1", `{"policy":"api","key":"a\u0085b"}`, "control character"},
		{"empty request id", `{"policy":"api","key":"k","request_id":""}`, "request_id"},
		{"long request id", `{"policy":"api","key":"k","request_id":"` + long[:65] + `"}`, "request_id has 65 bytes"},
		{"a wait over a day", `{"policy":"api","key":"k","max_wait_ms":86400001}`,
			"max_wait_ms is 86400001; it must be 0 to 86400000"},
		{"a negative wait", `{"policy":"api","key":"k","max_wait_ms":-1}`, "max_wait_ms is -1"},
		{"policy and limits", `{"policy":"api","limits":[{"rate":1,"per":"1s"}],"key":"k"}`, "not both"},
		{"anonymous limits", `{"limits":[{"rate":1,"per":"1s"}],"key":"k","anonymous":true}`,
			"anonymous only works with a policy"},
		{"neither policy nor limits", `{"key":"k"}`, "policy is required"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			wantProblem(t, node.post("/v1/take", tc.body), api.InvalidRequest, tc.detail)
		})
	}
}

func TestEachRouteChecksItsOwnFieldsAndParameters(t *testing.T) {
	node := newTestNode(t)
	for _, tc := range []struct{ name, path, body, detail string }{
		{"deny_status", "/v1/take?deny_status=500", `{"policy":"api","key":"k"}`, "deny_status"},
		{"deny_status twice", "/v1/take?deny_status=429&deny_status=403", `{"policy":"api","key":"k"}`, "deny_status"},
		{"deny_status of a batch", "/v1/take/batch?deny_status=429", `{"requests":[{"policy":"api","key":"k"}]}`,
			"deny_status"},
		{"consistency", "/v1/peek?consistency=eventual", `{"policy":"api","key":"k"}`, "consistency"},
		{"peek with a cost", "/v1/peek", `{"policy":"api","key":"k","cost":1}`, "unknown field cost"},
		{"stale peek without a key", "/v1/peek?consistency=stale", `{"policy":"api"}`, "key"},
		{"reset with an id", "/v1/reset", `{"policy":"api","key":"k","request_id":"x"}`, "unknown field request_id"},
		{"refund with a wait", "/v1/refund", `{"policy":"api","key":"k","max_wait_ms":0}`, "unknown field max_wait_ms"},
		{"refund of 0", "/v1/refund", `{"policy":"api","key":"k","cost":0}`, "cost is 0"},
		{"batch without requests", "/v1/take/batch", `{}`, "has 0 requests"},
		{"empty batch", "/v1/take/batch", `{"requests":[]}`, "has 0 requests"},
		{"10,001 requests", "/v1/take/batch", batchOfSize(10_001), "10001"},
		{"null request", "/v1/take/batch", `{"requests":[null]}`, "requests[0] can't be null"},
		{"unknown field of a request", "/v1/take/batch", `{"requests":[{"policy":"api","key":"k"},{"x":1}]}`,
			"requests[1].x"},
		{"key of the wrong type in a batch", "/v1/take/batch", `{"requests":[{"key":7}]}`,
			"requests[0].key must be a string"},
		{"atomic of the wrong type", "/v1/take/batch", `{"atomic":1,"requests":[]}`, "atomic must be true or false"},
		{"requests of the wrong type", "/v1/take/batch", `{"requests":{}}`, "requests must be an array"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			wantProblem(t, node.post(tc.path, tc.body), api.InvalidRequest, tc.detail)
		})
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
		{"largest cost", "/v1/take", `{"policy":"api","key":"k","cost":9007199254740991}`,
			api.CostExceedsBurst, "9007199254740991"},
		{"empty policy", "/v1/take", `{"policy":"","key":"k"}`, api.UnknownPolicy, ""},
		{"unknown policy", "/v1/take", `{"policy":"nope","key":"k"}`, api.UnknownPolicy, `"nope"`},
		{"a typo", "/v1/take", `{"limits":[{"rate":1,"per":"1s","brust":2}],"key":"k"}`, api.InvalidPolicy, "brust"},
		{"limits of the wrong type", "/v1/take", `{"limits":"x","key":"k"}`, api.InvalidPolicy, "limits"},
		{"stale peek of an unknown policy", "/v1/peek?consistency=stale", `{"policy":"nope","key":"k"}`,
			api.UnknownPolicy, ""},
		{"nested limits", "/v1/take", `{"key":"k","limits":` + nested + `}`, api.InvalidPolicy, "limits"},
		{"5 MiB", "/v1/take", `{"policy":"api","key":"` + strings.Repeat("x", 5<<20) + `"}`,
			api.PayloadTooLarge, "4194304"},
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
	r := node.post("/v1/take", `{"policy":"api","key":"k","cost":2,"request_id":"x"}`)
	wantProblem(t, r, api.RequestIDReused, "x")
}

func TestBodiesHaveTheFieldsOfTheRequestsInPackageAPI(t *testing.T) {
	fields := func(v any) string {
		return strings.Join(slices.Sorted(slices.Values(fieldNames(reflect.TypeOf(v)))), " ")
	}
	for _, pair := range [][2]any{
		{takeBody{}, api.TakeRequest{}}, {batchBody{}, api.BatchRequest{}}, {keyBody{}, api.KeyRequest{}},
		{creditBody{}, api.CreditRequest{}}, {voidBody{}, api.VoidRequest{}},
		{refundBody{}, api.RefundRequest{}}, {resetBody{}, api.ResetRequest{}}, {permitBody{}, api.PermitRequest{}},
		{reservationBody{}, api.ReservationRequest{}}, {budgetsBody{}, api.PeekRequest{}}, {alsoBody{}, api.Budget{}},
		{commitBody{}, api.SettleRequest{}}, {renewBody{}, api.RenewRequest{}}, {explainBody{}, api.ExplainRequest{}},
		{tokenBody{}, api.NewToken{}}, {transferBody{}, api.TransferRequest{}},
	} {
		testutil.Equal(t, fmt.Sprintf("the fields of %T", pair[0]), fields(pair[0]), fields(pair[1]))
	}
}

func TestInvalidHoldRequestsChargeNothing(t *testing.T) {
	node := newTestNode(t)
	id := node.mustReserve(`{"policy":"api","key":"k","cost":10}`)
	unknown := wire.NewHoldID("k", [14]byte{1})
	alteredID := id[:len(id)-1] + map[bool]string{true: "0", false: "1"}[id[len(id)-1] != '0']
	const reserve, invalid = "/v1/reservations", api.InvalidRequest
	commit, cancel := reserve+"/"+id+"/commit", reserve+"/"+id+"/cancel"
	unknownPermit := "/v1/permits/" + unknown.Permit()
	for _, tc := range []struct {
		name, path, body string
		code             api.Code
		detail           string
	}{
		{"no key", reserve, `{"policy":"api"}`, invalid, "key is required"},
		{"unknown policy", reserve, `{"policy":"nope","key":"k"}`, api.UnknownPolicy, "nope"},
		{"cost over the burst", reserve, `{"policy":"api","key":"k","cost":201}`, api.CostExceedsBurst, "201"},
		{"an unknown field", reserve, `{"policy":"api","key":"k","max_wait_ms":1}`, invalid, "max_wait_ms"},
		{"ttl 0", reserve, `{"policy":"api","key":"k","ttl":"0s"}`, invalid, "ttl"},
		{"ttl below 0", reserve, `{"policy":"api","key":"k","ttl":"-1s"}`, invalid, "ttl"},
		{"ttl over a day", reserve, `{"policy":"api","key":"k","ttl":"24h1ms"}`, invalid, "ttl"},
		{"ttl without a unit", reserve, `{"policy":"api","key":"k","ttl":"30"}`, invalid, "ttl"},
		{"ttl of the wrong type", reserve, `{"policy":"api","key":"k","ttl":30}`, invalid, "ttl must be a string"},
		{"on_expiry", reserve, `{"policy":"api","key":"k","on_expiry":"refund"}`, invalid, "on_expiry"},
		{"empty on_expiry", reserve, `{"policy":"api","key":"k","on_expiry":""}`, invalid, "on_expiry"},
		{"deny_status", reserve + "?deny_status=500", `{"policy":"api","key":"k"}`, invalid, "deny_status"},
		{"commit without a body", commit, ``, invalid, "cost or costs is required"},
		{"commit without a cost", commit, `{}`, invalid, "cost or costs is required"},
		{"commit of a negative cost", commit, `{"cost":-1}`, invalid, "cost is -1"},
		{"commit of too much", commit, `{"cost":9007199254740992}`, invalid, "9007199254740992"},
		{"commit with a request id", commit, `{"cost":1,"request_id":"r"}`, invalid, "request_id"},
		{"cancel with a cost", cancel, `{"cost":1}`, invalid, "unknown field cost"},
		{"a malformed id", reserve + "/rsv_1/commit", `{"cost":1}`, invalid, "rsv_1"},
		{"a permit's id", reserve + "/pmt_" + id[4:] + "/commit", `{"cost":1}`, invalid, "pmt_"},
		{"an id with an invalid slot", reserve + "/rsv_ffff" + id[8:] + "/commit", `{"cost":1}`, invalid, "rsv_ffff"},
		{"an unknown id", reserve + "/" + unknown.Reservation() + "/commit", `{"cost":1}`,
			api.NotFound, unknown.Reservation()},
		{"an id with one digit changed", reserve + "/" + alteredID + "/cancel", `{}`, api.NotFound, alteredID},
		{"a reservation's id as a permit's", "/v1/permits/pmt_" + id[4:] + "/release", `{}`, api.NotFound, "pmt_"},
		{"renew of an unknown permit", unknownPermit + "/renew", `{"ttl":"1s"}`, api.NotFound, unknown.Permit()},
		{"renew with a bad ttl", unknownPermit + "/renew", `{"ttl":"1"}`, invalid, "ttl"},
		{"release with a body", unknownPermit + "/release", `{"ttl":"1s"}`, invalid, "ttl"},
		{"release of a reservation", "/v1/permits/" + id + "/release", `{}`, invalid, "rsv_"},
		{"a permit of a token bucket", "/v1/permits", `{"policy":"api","key":"k"}`, invalid, "no concurrency limit"},
		{"a permit with on_expiry", "/v1/permits", `{"policy":"api","key":"k","on_expiry":"cancel"}`,
			invalid, "unknown field on_expiry"},
		{"a permit with too short a ttl", "/v1/permits", `{"policy":"api","key":"k","ttl":"1ns"}`, invalid, "ttl"},
	} {
		t.Run(tc.name, func(t *testing.T) { wantProblem(t, node.post(tc.path, tc.body), tc.code, tc.detail) })
	}
	testutil.Equal(t, "the tokens left", node.remaining("api", "k"), 190)
}
