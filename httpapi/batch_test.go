package httpapi

import (
	"slices"
	"testing"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/internal/wire"
)

func TestBatchResultsAndErrorsAreInOrder(t *testing.T) {
	node := newTestNode(t)
	r := node.post("/v1/take/batch", `{"requests":[
		{"policy":"slow","key":"a","cost":2},
		{"policy":"slow","key":""},
		{"policy":"nope","key":"a"},
		{"policy":"slow","key":"a"},
		{"policy":"slow","key":"a","cost":0},
		{"policy":"slow","key":"a","cost":3},
		{"policy":"slow","limits":[],"key":"a"},
		{"policy":"slow","key":"user:42"},
		{"policy":"slow"}]}`)
	testutil.Equal(t, "the results", outcomes(t, r), "allowed invalid-request unknown-policy denied "+
		"invalid-request cost-exceeds-burst invalid-request allowed invalid-request")
	wantHeader(t, r, "RateLimit", "")
	wantJSON(t, node.post("/v1/take/batch", `{"atomic":false,"requests":[{"policy":"api","key":"user:42"}]}`).body,
		`{"results":[{"allowed":true,"policy":"api","key":"user:42","limit":200,"remaining":199,
		"retry_after_ms":0,"reset_after_ms":10,"mode":"strict","source":"store","policy_revision":2,
		"commit":{"shard":1,"index":13,"offset":0,"time_ns":3600000000000},
		"wait_ms":0,"shadowed":false,"duplicate":false}]}`)
}

func TestAtomicBatchChargesAllOrNone(t *testing.T) {
	node := newTestNode(t)
	atomic := func(requests string) response {
		return node.post("/v1/take/batch", `{"atomic":true,"requests":[`+requests+`]}`)
	}
	const a, b = `{"policy":"slow","key":"a{t}","cost":2}`, `{"policy":"slow","key":"b{t}"}`
	testutil.Equal(t, "the first batch", outcomes(t, atomic(a+","+b)), "allowed allowed")
	testutil.Equal(t, "the second batch", outcomes(t, atomic(b+","+a)), "denied denied")
	testutil.Equal(t, "the tokens left", node.remaining("slow", "b{t}"), 1)
	const twoShards = `{"policy":"api","key":"user:42"},{"policy":"api","key":"user:3"}`
	wantProblem(t, atomic(twoShards), api.CrossShard, "user:42")
	wantProblem(t, atomic(b+`,{"policy":"api","key":""}`), api.InvalidRequest, "request 1: ")
	wantProblem(t, atomic(b+`,{"policy":"nope","key":"k"}`), api.UnknownPolicy, "request 1: ")
}

func TestNotLeaderInABatchNamesTheLeader(t *testing.T) {
	node := newTestNode(t)
	node.loseLeadership()
	r := node.post("/v1/take/batch", `{"requests":[
		{"policy":"api","key":"user:42"},
		{"policy":"api","key":"user:3"},
		{"policy":"none","key":"user:3"}]}`, neverForward)
	testutil.Equal(t, "the results", outcomes(t, r), "not-leader allowed unknown-policy")
	results := decodeInto[api.BatchResponse](t, r).Results
	wantLeader(t, results[0].Error, 1)
	testutil.Equal(t, "the shard of another problem", results[2].Error.Shard, nil)
}

// wantLeader checks that p names n2 as the leader of a shard.
func wantLeader(t *testing.T, p *api.Problem, shard uint32) {
	t.Helper()
	if p.Leader != "http://n2" || p.Shard == nil || *p.Shard != shard || p.SlotMapVersion != 1 {
		t.Errorf("got %+v, want the leader n2, shard %d and the slot map's version", *p, shard)
	}
}

func TestBinaryBatchesMustMatchTheirRoute(t *testing.T) {
	node := newTestNode(t)
	send := func(path string, ops ...wire.Op) response {
		return node.do("POST", path, binaryBatch(ops...), binaryType)
	}
	want := func(r response, statuses ...wire.Status) {
		t.Helper()
		wantHeader(t, r, "Content-Type", api.MediaBatch)
		wantHeader(t, r, api.HeaderSlotMap, "1")
		hasStatus := func(res wire.Result, s wire.Status) bool { return res.Status == s }
		if got := binaryResults(t, r); !slices.EqualFunc(got, statuses, hasStatus) {
			t.Errorf("got %+v, want the statuses %v", got, statuses)
		}
	}
	take, refund := wire.Op{Kind: wire.Take, Key: "k", Cost: 1}, wire.Op{Kind: wire.Refund, Key: "k", Cost: 1}
	peek, reset := wire.Op{Kind: wire.Peek, Key: "k"}, wire.Op{Kind: wire.Reset, Key: "k"}
	want(send("/v1/take", take, wire.Op{Kind: wire.Take, Key: "k", Cost: 201}), wire.StatusAllowed, wire.StatusError)
	want(send("/v1/peek", peek), wire.StatusState)
	want(send("/v1/refund", refund), wire.StatusRefunded)
	want(send("/v1/reset", reset), wire.StatusReset)
	wantProblem(t, send("/v1/take", peek), api.InvalidRequest, "operation 0 has the kind peek")
	wantProblem(t, send("/v1/reset", reset, take), api.InvalidRequest, "operation 1 has the kind take")
	wantProblem(t, send("/v1/peek?consistency=stale", peek), api.InvalidRequest, "stale")
	wantProblem(t, send("/v1/take?deny_status=429", take), api.InvalidRequest, "deny_status")
	wantProblem(t, node.do("POST", "/v1/take", "junk", binaryType), api.InvalidRequest, "binary batch")
	wantProblem(t, node.do("POST", "/v1/take", "", binaryType), api.InvalidRequest, "binary batch")

	id, other := wire.RandomHoldID("k"), wire.RandomHoldID("user:3")
	reserve := wire.Op{Kind: wire.Reserve, Key: "k", Cost: 100, Hold: &wire.HoldArgs{ID: id, TTLMS: 1000}}
	settle := wire.Op{Kind: wire.CommitHold, Cost: 40, Hold: &wire.HoldArgs{ID: id}}
	want(send("/v1/reservations", reserve), wire.StatusHeld)
	path, otherPath := "/v1/reservations/"+id.Reservation(), "/v1/reservations/"+other.Reservation()
	wantProblem(t, send(otherPath+"/commit", settle), api.InvalidRequest, "a different id")
	wantProblem(t, send(path+"/cancel", settle), api.InvalidRequest, "only accepts cancel")
	want(send(path+"/commit", settle), wire.StatusSettled)
	testutil.Equal(t, "the tokens left", node.remaining("api", "k"), 160)

	// The batch route accepts all kinds, in several shards.
	reserve.Key, reserve.Hold.ID = "user:3", other
	take.Key = "user:42"
	cancel := wire.Op{Kind: wire.CancelReservation, Hold: &wire.HoldArgs{ID: other}}
	want(send("/v1/take/batch", reserve, settle, take, peek, refund, reset, cancel),
		wire.StatusHeld, wire.StatusSettled, wire.StatusAllowed, wire.StatusState, wire.StatusRefunded,
		wire.StatusReset, wire.StatusSettled)
}
