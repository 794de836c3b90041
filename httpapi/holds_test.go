package httpapi

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/wire"
)

func (node *testNode) remaining(policy, key string) int64 {
	node.t.Helper()
	r := node.post("/v1/peek", fmt.Sprintf(`{"policy":%q,"key":%q}`, policy, key))
	return decodeInto[api.PeekResponse](node.t, r).Remaining
}

func (node *testNode) mustReserve(body string) string {
	node.t.Helper()
	res := decodeInto[api.ReservationResponse](node.t, node.post("/v1/reservations", body))
	if !res.Allowed || res.ReservationID == "" {
		node.t.Fatalf("got %+v, want a reservation", res)
	}
	return res.ReservationID
}

func TestExpiredReservationFollowsOnExpiry(t *testing.T) {
	node := newTestNode(t)
	for rule, tc := range map[string]struct {
		path, body           string // agrees with on_expiry
		otherPath, otherBody string // contradicts it
		remaining            int64
	}{
		"commit": {"commit", `{"cost":100}`, "cancel", `{}`, 0},
		"cancel": {"cancel", `{}`, "commit", `{"cost":100}`, 100},
	} {
		key := "k-" + rule
		const body = `{"limits":[{"rate":1,"per":"24h","burst":100}],"key":%q,"cost":100,"ttl":"30s","on_expiry":%q}`
		id := node.mustReserve(fmt.Sprintf(body, key, rule))
		node.advance(30 * time.Second)
		got := decodeInto[api.SettleResponse](t, node.post("/v1/reservations/"+id+"/"+tc.path, tc.body))
		if !got.Duplicate || got.Committed+got.Refunded != 100 || got.Refunded != tc.remaining {
			t.Errorf("%s: got %+v, want a duplicate that refunded %d of 100", rule, got, tc.remaining)
		}
		wantProblem(t, node.post("/v1/reservations/"+id+"/"+tc.otherPath, tc.otherBody), api.AlreadySettled, "expired")
	}
}

func TestDeniedReservationHasNoID(t *testing.T) {
	node := newTestNode(t)
	node.post("/v1/take", `{"policy":"slow","key":"k","cost":2}`)
	r := node.post("/v1/reservations", `{"policy":"slow","key":"k"}`)
	if r.StatusCode != http.StatusOK || strings.Contains(r.body, "reservation_id") || !strings.Contains(r.body, `"allowed":false`) {
		t.Errorf("got %s %s, want a denial without an id", r.Status, r.body)
	}
	r = node.post("/v1/reservations?deny_status=429", `{"policy":"slow","key":"k"}`)
	if r.StatusCode != http.StatusTooManyRequests || r.Header.Get("Retry-After") == "" {
		t.Errorf("got %s %s, want 429 with Retry-After", r.Status, r.body)
	}
}

func TestReservationsOfADeletedPolicyCanBeSettled(t *testing.T) {
	node := newTestNode(t)
	id := node.mustReserve(`{"policy":"api","key":"k","cost":100}`)
	wantResponse(t, node.do("DELETE", "/v1/policies/api", ""), 204)
	wantProblem(t, node.post("/v1/reservations", `{"policy":"api","key":"k"}`), api.UnknownPolicy, "api")
	got := decodeInto[api.SettleResponse](t, node.post("/v1/reservations/"+id+"/commit", `{"cost":60}`))
	if got.Committed != 60 || got.Refunded != 40 {
		t.Errorf("got %+v, want 60 committed and 40 refunded", got)
	}
	wantResponse(t, node.do("PUT", "/v1/policies/api", `{"limits":[{"name":"burst","rate":100,"per":"1s","burst":200}]}`, jsonType), 201)
	if left := node.remaining("api", "k"); left != 140 {
		t.Errorf("%d tokens are left, want 140", left)
	}
}

func TestInvalidHoldRequestsChargeNothing(t *testing.T) {
	node := newTestNode(t)
	id := node.mustReserve(`{"policy":"api","key":"k","cost":10}`)
	unknown := wire.NewHoldID("k", [14]byte{1})
	alteredID := id[:len(id)-1] + map[bool]string{true: "0", false: "1"}[id[len(id)-1] != '0']
	for _, tc := range []struct {
		name, path, body string
		code             api.Code
		detail           string
	}{
		{"no key", "/v1/reservations", `{"policy":"api"}`, api.InvalidRequest, "key is required"},
		{"no policy", "/v1/reservations", `{"key":"k"}`, api.InvalidRequest, "policy is required"},
		{"unknown policy", "/v1/reservations", `{"policy":"nope","key":"k"}`, api.UnknownPolicy, "nope"},
		{"a bad key", "/v1/reservations", `{"policy":"api","key":""}`, api.InvalidRequest, "0 bytes"},
		{"cost 0", "/v1/reservations", `{"policy":"api","key":"k","cost":0}`, api.InvalidRequest, "cost is 0"},
		{"cost of the wrong type", "/v1/reservations", `{"policy":"api","key":"k","cost":"1"}`, api.InvalidRequest, "cost"},
		{"cost over the burst", "/v1/reservations", `{"policy":"api","key":"k","cost":201}`, api.CostExceedsBurst, "201"},
		{"an unknown field", "/v1/reservations", `{"policy":"api","key":"k","max_wait_ms":1}`, api.InvalidRequest, "max_wait_ms"},
		{"a field twice", "/v1/reservations", `{"policy":"api","key":"k","ttl":"1s","ttl":"2s"}`, api.InvalidRequest, "duplicate"},
		{"ttl 0", "/v1/reservations", `{"policy":"api","key":"k","ttl":"0s"}`, api.InvalidRequest, "ttl"},
		{"ttl below 0", "/v1/reservations", `{"policy":"api","key":"k","ttl":"-1s"}`, api.InvalidRequest, "ttl"},
		{"ttl over a day", "/v1/reservations", `{"policy":"api","key":"k","ttl":"24h1ms"}`, api.InvalidRequest, "ttl"},
		{"ttl without a unit", "/v1/reservations", `{"policy":"api","key":"k","ttl":"30"}`, api.InvalidRequest, "ttl"},
		{"ttl of the wrong type", "/v1/reservations", `{"policy":"api","key":"k","ttl":30}`, api.InvalidRequest, "ttl must be a string"},
		{"null ttl", "/v1/reservations", `{"policy":"api","key":"k","ttl":null}`, api.InvalidRequest, "ttl can't be null"},
		{"on_expiry", "/v1/reservations", `{"policy":"api","key":"k","on_expiry":"refund"}`, api.InvalidRequest, "on_expiry"},
		{"empty on_expiry", "/v1/reservations", `{"policy":"api","key":"k","on_expiry":""}`, api.InvalidRequest, "on_expiry"},
		{"empty request id", "/v1/reservations", `{"policy":"api","key":"k","request_id":""}`, api.InvalidRequest, "request_id"},
		{"deny_status", "/v1/reservations?deny_status=500", `{"policy":"api","key":"k"}`, api.InvalidRequest, "deny_status"},
		{"commit without a body", "/v1/reservations/" + id + "/commit", ``, api.InvalidRequest, "cost or costs is required"},
		{"commit without a cost", "/v1/reservations/" + id + "/commit", `{}`, api.InvalidRequest, "cost or costs is required"},
		{"commit of a negative cost", "/v1/reservations/" + id + "/commit", `{"cost":-1}`, api.InvalidRequest, "cost is -1"},
		{"commit of too much", "/v1/reservations/" + id + "/commit", `{"cost":9007199254740992}`, api.InvalidRequest, "9007199254740992"},
		{"commit of a fraction", "/v1/reservations/" + id + "/commit", `{"cost":0.5}`, api.InvalidRequest, "cost"},
		{"commit with a request id", "/v1/reservations/" + id + "/commit", `{"cost":1,"request_id":"r"}`, api.InvalidRequest, "request_id"},
		{"cancel with a cost", "/v1/reservations/" + id + "/cancel", `{"cost":1}`, api.InvalidRequest, "unknown field cost"},
		{"a malformed id", "/v1/reservations/rsv_1/commit", `{"cost":1}`, api.InvalidRequest, "rsv_1"},
		{"a permit's id", "/v1/reservations/pmt_" + id[4:] + "/commit", `{"cost":1}`, api.InvalidRequest, "pmt_"},
		{"an id with an invalid slot", "/v1/reservations/rsv_ffff" + id[8:] + "/commit", `{"cost":1}`, api.InvalidRequest, "rsv_ffff"},
		{"an unknown id", "/v1/reservations/" + unknown.Reservation() + "/commit", `{"cost":1}`, api.NotFound, unknown.Reservation()},
		{"an id with one digit changed", "/v1/reservations/" + alteredID + "/cancel", `{}`, api.NotFound, alteredID},
		{"a reservation's id as a permit's", "/v1/permits/pmt_" + id[4:] + "/release", `{}`, api.NotFound, "pmt_"},
		{"renew of an unknown permit", "/v1/permits/" + unknown.Permit() + "/renew", `{"ttl":"1s"}`, api.NotFound, unknown.Permit()},
		{"renew with a bad ttl", "/v1/permits/" + unknown.Permit() + "/renew", `{"ttl":"1"}`, api.InvalidRequest, "ttl"},
		{"release with a body", "/v1/permits/" + unknown.Permit() + "/release", `{"ttl":"1s"}`, api.InvalidRequest, "ttl"},
		{"release of a reservation", "/v1/permits/" + id + "/release", `{}`, api.InvalidRequest, "rsv_"},
		{"a permit without a concurrency limit", "/v1/permits", `{"policy":"api","key":"k"}`, api.InvalidRequest, "no concurrency limit"},
		{"a permit with on_expiry", "/v1/permits",
			`{"policy":"api","key":"k","on_expiry":"cancel"}`, api.InvalidRequest, "unknown field on_expiry"},
		{"a permit with too short a ttl", "/v1/permits", `{"policy":"api","key":"k","ttl":"1ns"}`, api.InvalidRequest, "ttl"},
	} {
		t.Run(tc.name, func(t *testing.T) { wantProblem(t, node.post(tc.path, tc.body), tc.code, tc.detail) })
	}
	if left := node.remaining("api", "k"); left != 190 {
		t.Errorf("%d tokens are left, want 190", left)
	}
}

func TestHoldsWorkInBinaryBatches(t *testing.T) {
	node := newTestNode(t)
	id := newHoldID("k")
	var b wire.Batch
	b.Add(wire.Op{Kind: wire.Reserve, Policy: b.Ref("api"), Key: "k", Cost: 100, Hold: &wire.Hold{ID: id, TTLMS: 1000}})
	postBinary := func(path string, b *wire.Batch) response {
		t.Helper()
		return node.do("POST", path, string(wire.AppendBatch(nil, b)), "Content-Type: "+api.MediaBatch)
	}
	firstResult := func(r response) wire.Result {
		t.Helper()
		rep, err := wire.DecodeReply([]byte(r.body))
		if err != nil {
			t.Fatalf("%v: %s %s", err, r.Status, r.body)
		}
		var res wire.Result
		if ok, err := rep.Next(&res); !ok {
			t.Fatal(err)
		}
		return res
	}
	res := firstResult(postBinary("/v1/reservations", &b))
	if res.Status != wire.StatusHeld || res.Hold.ID != id || res.Limits[0].Remaining != 100 {
		t.Fatalf("got %+v, want the hold, with 100 tokens left", res)
	}
	var commit wire.Batch
	commit.Add(wire.Op{Kind: wire.Settle, Cost: 40, Hold: &wire.Hold{ID: id}})
	wantProblem(t, postBinary("/v1/reservations/"+newHoldID("k").Reservation()+"/commit", &commit), api.InvalidRequest, "a different id")
	wantProblem(t, postBinary("/v1/reservations/"+id.Reservation()+"/cancel", &commit), api.InvalidRequest, "only accepts cancel")
	res = firstResult(postBinary("/v1/reservations/"+id.Reservation()+"/commit", &commit))
	if res.Status != wire.StatusSettled || res.Hold.Refunded != 60 {
		t.Fatalf("got %+v, want it settled, with 60 refunded", res)
	}
	// Several kinds of operations, in several shards.
	var mixed wire.Batch
	other := newHoldID("another")
	mixed.Add(wire.Op{Kind: wire.Reserve, Policy: mixed.Ref("api"), Key: "another", Cost: 5, Hold: &wire.Hold{ID: other, TTLMS: 1000}})
	mixed.Add(wire.Op{Kind: wire.Settle, Cost: 40, Hold: &wire.Hold{ID: id}})
	mixed.Add(wire.Op{Kind: wire.Take, Policy: mixed.Ref("two"), Key: "k", Cost: 5})
	mixed.Add(wire.Op{Kind: wire.Cancel, Hold: &wire.Hold{ID: other}})
	r := postBinary("/v1/take/batch", &mixed)
	rep, err := wire.DecodeReply([]byte(r.body))
	if err != nil {
		t.Fatalf("%v: %s %s", err, r.Status, r.body)
	}
	for i, want := range []wire.Status{wire.StatusHeld, wire.StatusSettled, wire.StatusAllowed, wire.StatusSettled} {
		var res wire.Result
		if ok, err := rep.Next(&res); !ok || res.Status != want {
			t.Errorf("result %d: %+v, %v; want %v", i, res, err, want)
		}
	}
}
