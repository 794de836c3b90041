package wire

import (
	"errors"
	"testing"

	"github.com/rlstore/rlstore/api"
)

func TestInvalidOperationsAreRejected(t *testing.T) {
	id := NewHoldID("k", [14]byte{1})
	costs := NewCosts(map[string]int64{"x": 1})
	lease := &Hold{ID: id, TTLMS: 1, Need: 1}
	for name, op := range map[string]Op{
		"reserve without a hold":     {Kind: Reserve, Key: "k", Cost: 1},
		"reserve of nothing":         {Kind: Reserve, Key: "k", Cost: 0, Hold: &Hold{ID: id, TTLMS: 1}},
		"reserve without a key":      {Kind: Reserve, Key: "", Cost: 1, Hold: &Hold{ID: id, TTLMS: 1}},
		"reserve without a TTL":      {Kind: Reserve, Key: "k", Cost: 1, Hold: &Hold{ID: id, TTLMS: 0}},
		"acquire for too long":       {Kind: Acquire, Key: "k", Cost: 1, Hold: &Hold{ID: id, TTLMS: api.MaxTTL + 1}},
		"acquire of too much":        {Kind: Acquire, Key: "k", Cost: api.MaxCost + 1, Hold: &Hold{ID: id, TTLMS: 1}},
		"lease without a need":       {Kind: Lease, Key: "k", Cost: 5, Hold: &Hold{ID: id, TTLMS: 1}},
		"lease below its need":       {Kind: Lease, Key: "k", Cost: 5, Hold: &Hold{ID: id, TTLMS: 1, Need: 6}},
		"lease without a TTL":        {Kind: Lease, Key: "k", Cost: 5, Hold: &Hold{ID: id, TTLMS: 0, Need: 1}},
		"lease with a request id":    {Kind: Lease, Key: "k", Cost: 5, RequestID: "r", Hold: lease},
		"lease of too much":          {Kind: Lease, Key: "k", Cost: api.MaxCost + 1, Hold: lease},
		"negative sync":              {Kind: Sync, Key: "k", Cost: -1},
		"sync of too much":           {Kind: Sync, Key: "k", Cost: api.MaxCost + 1},
		"sync without a key":         {Kind: Sync, Cost: 1},
		"negative commit":            {Kind: CommitHold, Cost: -1, Hold: &Hold{ID: id}},
		"commit of too much":         {Kind: CommitHold, Cost: api.MaxCost + 1, Hold: &Hold{ID: id}},
		"commit with a key":          {Kind: CommitHold, Cost: 1, Key: "k", Hold: &Hold{ID: id}},
		"cancel without a hold":      {Kind: CancelReservation},
		"cancel with a request id":   {Kind: CancelReservation, RequestID: "r", Hold: &Hold{ID: id}},
		"renew without a TTL":        {Kind: RenewPermit, Hold: &Hold{ID: id}},
		"release in an invalid slot": {Kind: ReleasePermit, Hold: &Hold{ID: HoldID{0xff, 0xff}}},
		"extend without a TTL":       {Kind: RenewReservation, Hold: &Hold{ID: id}},
		"overdraw with a wait":       {Kind: Take, Key: "k", Cost: 1, Overdraw: true, MaxWaitMS: 1},
		"overdraw on a refund":       {Kind: Refund, Key: "k", Cost: 1, Overdraw: true},
		"peek with costs":            {Kind: Peek, Key: "k", Costs: costs},
		"commit with cost and costs": {Kind: CommitHold, Cost: 1, Costs: costs, Hold: &Hold{ID: id}},
		"truncated costs":            {Kind: Take, Key: "k", Cost: 1, Costs: costs[:2]},
		"negative costs":             {Kind: Take, Key: "k", Cost: 1, Costs: NewCosts(map[string]int64{"x": -1})},
	} {
		if err := op.Check(); !errors.Is(err, &api.Problem{Code: api.InvalidRequest}) {
			t.Errorf("%s: got %v, want an invalid-request problem", name, err)
		}
	}
}

func TestValidOperationsAreAccepted(t *testing.T) {
	id := NewHoldID("k", [14]byte{1})
	for _, op := range []Op{
		{Kind: Reserve, Key: "k", Cost: 1, RequestID: "r", Hold: &Hold{ID: id, TTLMS: api.MaxTTL}},
		{Kind: CommitHold, Cost: 0, Hold: &Hold{ID: id}},
		{Kind: RenewPermit, Hold: &Hold{ID: id, TTLMS: 1}},
		{Kind: Lease, Key: "k", Cost: 5, Hold: &Hold{ID: id, TTLMS: 1, Need: 5}},
		{Kind: Sync, Key: "k"},
		{Kind: RenewReservation, Hold: &Hold{ID: id, TTLMS: 1}},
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
			Hold: &Hold{ID: id, TTLMS: 300, CancelOnExpiry: true}},
			"\x14\x01\x64\x01k\x01r" + raw + "\xac\x02\x03"},
		{Op{Kind: CommitHold, Cost: 70, Hold: &Hold{ID: id}}, "\x05\x46" + raw},
		{Op{Kind: CancelReservation, Hold: &Hold{ID: id}}, "\x06" + raw},
		{Op{Kind: RenewReservation, Hold: &Hold{ID: id, TTLMS: 5}}, "\x0c" + raw + "\x05"},
		{Op{Kind: Reserve, Cost: 1, Key: "k", Hold: &Hold{ID: id, TTLMS: 5, NoPermit: true}},
			"\x04\x00\x01\x01k" + raw + "\x05\x00"},
		{Op{Kind: Take, Cost: 1, Key: "k", Overdraw: true}, "\x80\x00\x01\x01k"},
		{Op{Kind: Take, Cost: 1, Key: "k", Costs: NewCosts(map[string]int64{"y": 8, "x": 7})},
			"\x40\x06\x01x\x07\x01y\x08\x00\x01\x01k"},
		{Op{Kind: Peek, Cost: 9, Key: "k"}, "\x41\x00\x09\x01k"},
		{Op{Kind: Acquire, Cost: 1, Key: "k", Hold: &Hold{ID: id, TTLMS: 5}}, "\x07\x00\x01\x01k" + raw + "\x05"},
		{Op{Kind: RenewPermit, Hold: &Hold{ID: id, TTLMS: 5}}, "\x08" + raw + "\x05"},
		{Op{Kind: ReleasePermit, Hold: &Hold{ID: id}}, "\x09" + raw},
		{Op{Kind: Lease, PolicyIndex: 1, Cost: 100, Key: "k", Hold: &Hold{ID: id, TTLMS: 300, Need: 7}},
			"\x0a\x01\x64\x01k" + raw + "\xac\x02\x07"},
		{Op{Kind: Sync, PolicyIndex: 1, Cost: 0, Key: "k", RequestID: "r", Instance: 0x0807060504030201},
			"\x1b\x01\x00\x01k\x01r\x01\x02\x03\x04\x05\x06\x07\x08"},
	} {
		if got := string(AppendOp(nil, tt.op)); got != tt.want {
			t.Errorf("%v is % x, want % x", tt.op.Kind, got, tt.want)
		}
	}
}
