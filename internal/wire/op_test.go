package wire

import (
	"errors"
	"testing"

	"github.com/rlstore/rlstore/api"
)

func TestInvalidOperationsAreRejected(t *testing.T) {
	id := NewHoldID("k", [14]byte{1})
	costs := NewCosts(map[string]int64{"x": 1})
	lease := &HoldArgs{ID: id, TTLMS: 1, Need: 1}
	// The messages end up in stored replies, so they are part of the format.
	for _, tt := range []struct {
		op   Op
		want string
	}{
		{Op{Kind: Reserve, Key: "k", Cost: 1}, "a reserve must have a hold id"},
		{Op{Kind: Reserve, Key: "k", Cost: 0, Hold: &HoldArgs{ID: id, TTLMS: 1}}, "cost is 0; it must be at least 1"},
		{Op{Kind: Reserve, Key: "", Cost: 1, Hold: &HoldArgs{ID: id, TTLMS: 1}}, "key must not be empty"},
		{Op{Kind: Reserve, Key: "k", Cost: 1, Hold: &HoldArgs{ID: id, TTLMS: 0}}, "ttl is 0 ms; it must be 1ms to 24h"},
		{Op{Kind: Acquire, Key: "k", Cost: 1, Hold: &HoldArgs{ID: id, TTLMS: api.MaxTTL + 1}},
			"ttl is 86400001 ms; it must be 1ms to 24h"},
		{Op{Kind: Acquire, Key: "k", Cost: api.MaxCost + 1, Hold: &HoldArgs{ID: id, TTLMS: 1}},
			"cost is 9007199254740992; the maximum is 9007199254740991"},
		{Op{Kind: Lease, Key: "k", Cost: 5, Hold: &HoldArgs{ID: id, TTLMS: 1}},
			"a lease of up to 5 tokens needs 0; it must need 1 to 5"},
		{Op{Kind: Lease, Key: "k", Cost: 5, Hold: &HoldArgs{ID: id, TTLMS: 1, Need: 6}},
			"a lease of up to 5 tokens needs 6; it must need 1 to 5"},
		{Op{Kind: Lease, Key: "k", Cost: 5, Hold: &HoldArgs{ID: id, TTLMS: 0, Need: 1}},
			"ttl is 0 ms; it must be 1ms to 24h"},
		{Op{Kind: Lease, Key: "k", Cost: 5, RequestID: "r", Hold: lease},
			"a lease can't have a request_id; retry it with the same hold id"},
		{Op{Kind: Lease, Key: "k", Cost: api.MaxCost + 1, Hold: lease},
			"cost is 9007199254740992; the maximum is 9007199254740991"},
		{Op{Kind: Sync, Key: "k", Cost: -1}, "cost is -1; the cost of a sync must be 0 to 9007199254740991"},
		{Op{Kind: Sync, Key: "k", Cost: api.MaxCost + 1},
			"cost is 9007199254740992; the cost of a sync must be 0 to 9007199254740991"},
		{Op{Kind: Sync, Cost: 1}, "key must not be empty"},
		{Op{Kind: CommitHold, Cost: -1, Hold: &HoldArgs{ID: id}}, "cost is -1; it must be 0 to 9007199254740991"},
		{Op{Kind: CommitHold, Cost: api.MaxCost + 1, Hold: &HoldArgs{ID: id}},
			"cost is 9007199254740992; it must be 0 to 9007199254740991"},
		{Op{Kind: CommitHold, Cost: 1, Key: "k", Hold: &HoldArgs{ID: id}}, "a commit can't have a key or a request_id"},
		{Op{Kind: CancelReservation}, "a cancel must have a hold id"},
		{Op{Kind: CancelReservation, RequestID: "r", Hold: &HoldArgs{ID: id}},
			"a cancel can't have a key or a request_id"},
		{Op{Kind: RenewPermit, Hold: &HoldArgs{ID: id}}, "ttl is 0 ms; it must be 1ms to 24h"},
		{Op{Kind: ReleasePermit, Hold: &HoldArgs{ID: HoldID{0xff, 0xff}}},
			"the hold id has slot 65535; the highest slot is 4095"},
		{Op{Kind: RenewReservation, Hold: &HoldArgs{ID: id}}, "ttl is 0 ms; it must be 1ms to 24h"},
		{Op{Kind: Take, Key: "k", Cost: 1, Overdraw: true, MaxWaitMS: 1}, "overdraw is only for takes that don't wait"},
		{Op{Kind: Refund, Key: "k", Cost: 1, Overdraw: true}, "overdraw is only for takes that don't wait"},
		{Op{Kind: Peek, Key: "k", Costs: costs}, "a peek can't have costs"},
		{Op{Kind: CommitHold, Cost: 1, Costs: costs, Hold: &HoldArgs{ID: id}},
			"a commit has either cost or costs, not both"},
		{Op{Kind: Take, Key: "k", Cost: 1, Costs: costs[:2]},
			"costs can have up to 32 limit names, each 1 to 64 bytes long"},
		{Op{Kind: Take, Key: "k", Cost: 1, Costs: NewCosts(map[string]int64{"x": -1})},
			"the cost for \"x\" is -1; it must be 0 to 9007199254740991"},
	} {
		err := tt.op.Check()
		if !errors.Is(err, &api.Problem{Code: api.InvalidRequest}) || api.AsProblem(err).Detail != tt.want {
			t.Errorf("%+v: got %v, want an invalid request: %s", tt.op, err, tt.want)
		}
	}
}

func TestValidOperationsAreAccepted(t *testing.T) {
	id := NewHoldID("k", [14]byte{1})
	for _, op := range []Op{
		{Kind: Reserve, Key: "k", Cost: 1, RequestID: "r", Hold: &HoldArgs{ID: id, TTLMS: api.MaxTTL}},
		{Kind: CommitHold, Cost: 0, Hold: &HoldArgs{ID: id}},
		{Kind: RenewPermit, Hold: &HoldArgs{ID: id, TTLMS: 1}},
		{Kind: Lease, Key: "k", Cost: 5, Hold: &HoldArgs{ID: id, TTLMS: 1, Need: 5}},
		{Kind: Sync, Key: "k"},
		{Kind: RenewReservation, Hold: &HoldArgs{ID: id, TTLMS: 1}},
		{Kind: Take, Key: "k", Cost: 1, Overdraw: true, Costs: NewCosts(map[string]int64{"x": 0})},
		{Kind: Sync, Key: "k", Cost: api.MaxCost, RequestID: "r", Instance: 1},
	} {
		if err := op.Check(); err != nil {
			t.Errorf("%+v was rejected: %v", op, err)
		}
	}
}

// This pins the layout described at [AppendOp].
func TestOperationsKeepTheirLayout(t *testing.T) {
	id := HoldID{0x01, 0x02, 15: 0xff}
	raw := string(id[:])
	for _, tt := range []struct {
		op   Op
		want string
	}{
		{Op{Kind: Reserve, PolicyIndex: 1, Cost: 100, Key: "k", RequestID: "r",
			Hold: &HoldArgs{ID: id, TTLMS: 300, CancelOnExpiry: true}},
			"\x14\x01\x64\x01k\x01r" + raw + "\xac\x02\x03"},
		{Op{Kind: CommitHold, Cost: 70, Hold: &HoldArgs{ID: id}}, "\x05\x46" + raw},
		{Op{Kind: CancelReservation, Hold: &HoldArgs{ID: id}}, "\x06" + raw},
		{Op{Kind: RenewReservation, Hold: &HoldArgs{ID: id, TTLMS: 5}}, "\x0c" + raw + "\x05"},
		{Op{Kind: Reserve, Cost: 1, Key: "k", Hold: &HoldArgs{ID: id, TTLMS: 5, NoPermit: true}},
			"\x04\x00\x01\x01k" + raw + "\x05\x00"},
		{Op{Kind: Take, Cost: 1, Key: "k", Overdraw: true}, "\x80\x00\x01\x01k"},
		{Op{Kind: Take, Cost: 1, Key: "k", Costs: NewCosts(map[string]int64{"y": 8, "x": 7})},
			"\x40\x06\x01x\x07\x01y\x08\x00\x01\x01k"},
		{Op{Kind: Peek, Cost: 9, Key: "k"}, "\x41\x00\x09\x01k"},
		{Op{Kind: Acquire, Cost: 1, Key: "k", Hold: &HoldArgs{ID: id, TTLMS: 5}}, "\x07\x00\x01\x01k" + raw + "\x05"},
		{Op{Kind: RenewPermit, Hold: &HoldArgs{ID: id, TTLMS: 5}}, "\x08" + raw + "\x05"},
		{Op{Kind: ReleasePermit, Hold: &HoldArgs{ID: id}}, "\x09" + raw},
		{Op{Kind: Lease, PolicyIndex: 1, Cost: 100, Key: "k", Hold: &HoldArgs{ID: id, TTLMS: 300, Need: 7}},
			"\x0a\x01\x64\x01k" + raw + "\xac\x02\x07"},
		{Op{Kind: Sync, PolicyIndex: 1, Cost: 0, Key: "k", RequestID: "r", Instance: 0x0807060504030201},
			"\x1b\x01\x00\x01k\x01r\x01\x02\x03\x04\x05\x06\x07\x08"},
	} {
		if got := string(AppendOp(nil, tt.op)); got != tt.want {
			t.Errorf("%v is % x, want % x", tt.op.Kind, got, tt.want)
		}
	}
}
