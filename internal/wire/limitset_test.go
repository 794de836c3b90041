package wire

import (
	"bytes"
	"reflect"
	"testing"

	"github.com/rlstore/rlstore/api"
)

var limitA = []Limit{{Name: "a", Rate: 1, PerNS: 2, Burst: 3}}

// setLayouts pins the layout described in limitset_encoding.go.
var setLayouts = []struct {
	set  LimitSet
	want []byte
}{
	{LimitSet{Policy: "p", Revision: 300,
		Limits: append(limitA, Limit{Name: "b", Algorithm: SlidingWindow, Rate: 4, PerNS: 5, Burst: 4})},
		[]byte{1, 'p', 0xac, 2, 2, 1, 'a', 0, 1, 2, 3, 1, 'b', 2, 4, 5, 4}},
	{LimitSet{Policy: "p", Enforcement: EnforceShadow, Limits: []Limit{{Name: "a", Algorithm: Concurrency, Burst: 9}}},
		[]byte{1, 'p', 0, 0x81, 1, 1, 'a', 3, 0, 0, 9}},
	{LimitSet{Policy: "p", Mode: ModeLeased, OnUnavailable: FailLocal, LeaseTTLMS: 5000, UnavailableForMS: 300,
		Limits: limitA},
		[]byte{1, 'p', 0, 0x81, 8, 1, 'a', 0, 1, 2, 3, 0x21, 0x88, 0x27, 0xac, 2}},
	{LimitSet{Policy: "p", Enforcement: EnforceShadow, Mode: ModeSoft, SyncIntervalMS: 1000, Source: FromSoft,
		Limits: limitA},
		[]byte{1, 'p', 0, 0x81, 25, 1, 'a', 0, 1, 2, 3, 2, 0xe8, 7, 2}},
	{LimitSet{Policy: "p", OnUnavailable: FailOpen, Source: FromOpen, Limits: limitA},
		[]byte{1, 'p', 0, 0x81, 24, 1, 'a', 0, 1, 2, 3, 0x10, 0, 3}},
	{LimitSet{Policy: "p", Limits: []Limit{{Name: "a", Rate: 1, PerNS: 2, Burst: 3, Unit: "u", WarnAt: 80}}},
		[]byte{1, 'p', 0, 0x81, 0x80, 1, 1, 'a', 0, 1, 2, 3, 1, 'u', 80}},
	{LimitSet{Policy: "p", MaxKeys: 300, Limits: limitA},
		[]byte{1, 'p', 0, 0x81, 32, 1, 'a', 0, 1, 2, 3, 0xac, 2}},
	{LimitSet{Policy: "p", PoolLimits: 1, Limits: append(limitA, Limit{Name: "pool", Rate: 4, PerNS: 5, Burst: 6})},
		[]byte{1, 'p', 0, 0x82, 64, 1, 'a', 0, 1, 2, 3, 4, 'p', 'o', 'o', 'l', 0, 4, 5, 6, 1}},
	{LimitSet{Policy: "p", Enforcement: EnforceOff, Zone: []api.ZoneShift{{0, 3600}, {300, -1}},
		Limits: []Limit{{Name: "a", Algorithm: FixedWindow, Rate: 9, Burst: 9}}},
		[]byte{1, 'p', 0, 0x81, 6, 1, 'a', 1, 9, 0, 9, 2, 0, 0xa0, 0x38, 0xac, 2, 1}},
	{LimitSet{Policy: "p",
		Limits: append(limitA, Limit{Name: "b", Rate: 4, PerNS: 5, Burst: 6, WarnAt: 100, Shadow: true})},
		[]byte{1, 'p', 0, 0x82, 0x80, 1, 1, 'a', 0, 1, 2, 3, 1, 'b', 0, 4, 5, 6, 0, 0, 0, 228}},
	{LimitSet{Policy: "p", BlockForMS: []int64{5, 300}, Limits: limitA},
		[]byte{1, 'p', 0, 0x81, 0x80, 4, 1, 'a', 0, 1, 2, 3, 0, 2, 5, 0xac, 2}},
	{LimitSet{Policy: "p", Action: Allow, Enforcement: EnforceOff, Limits: limitA},
		[]byte{1, 'p', 0, 0x81, 0x82, 4, 1, 'a', 0, 1, 2, 3, 1, 0}},
	{LimitSet{Policy: "p", Action: Deny, BlockForMS: []int64{5}, Limits: limitA},
		[]byte{1, 'p', 0, 0x81, 0x80, 4, 1, 'a', 0, 1, 2, 3, 2, 1, 5}},
	{LimitSet{Policy: "p", Limits: append(limitA, Limit{Name: "b", Algorithm: FixedWindow, Overage: true})},
		[]byte{1, 'p', 0, 0x82, 0x80, 32, 1, 'a', 0, 1, 2, 3, 1, 'b', 1, 0, 0, 0, 0, 1}},
}

func TestSetsKeepTheirLayout(t *testing.T) {
	for _, tt := range setLayouts {
		got := AppendLimitSet(nil, &tt.set)
		if !bytes.Equal(got, tt.want) {
			t.Errorf("%+v\ngot  %v\nwant %v", tt.set, got, tt.want)
		}
		back, rest, err := CutLimitSet(got)
		if err != nil || len(rest) != 0 || !reflect.DeepEqual(back, tt.set) {
			t.Errorf("%+v came back as %+v, %v, %v", tt.set, back, rest, err)
		}
		for cut := range len(got) {
			if _, _, err := CutLimitSet(got[:cut]); err == nil {
				t.Errorf("%+v cut to %d bytes was accepted", tt.set, cut)
			}
		}
	}
}

func TestMalformedSetsAreRejected(t *testing.T) {
	for _, bad := range [][]byte{
		{1, 'p', 0, 0x80, 3},                       // shadow and off
		{1, 'p', 0, 0x80, 64},                      // a pool without its size
		{1, 'p', 0, 0x80, 0x80, 0x80, 2},           // an unknown flag
		{1, 'p', 0, 0x80, 8, 0},                    // strict and closed, which are not encoded
		{1, 'p', 0, 0x80, 8, 3, 1},                 // an unknown mode
		{1, 'p', 0, 0x80, 8, 0x30, 1},              // an unknown on_unavailable
		{1, 'p', 0, 0x80, 8, 1, 0},                 // a lease TTL of 0
		{1, 'p', 0, 0x80, 16, 0},                   // the source store, which is not encoded
		{1, 'p', 0, 0x80, 16, 7},                   // an unknown source
		{1, 'p', 0, 0x80, 32, 0},                   // at most 0 keys, which is not encoded
		{1, 'p', 0, 0x80, 4, 0},                    // a zone without clock changes
		{1, 'p', 0, 0x80, 4, 1, 1, 0},              // a first clock change that is not at 0
		{1, 'p', 0, 0x80, 4, 2, 0, 0, 0, 0},        // two clock changes at the same time
		{1, 'p', 0, 0x80, 4, 1, 0, 0x82, 0x98, 42}, // an offset of 4 days and a second
		{1, 'p', 0, 0x80, 0x80, 4, 3, 0},           // an unknown action
		{1, 'p', 0, 0x80, 0x80, 4, 0, 1, 0},        // a block of 0 ms
		append([]byte{1, 'p', 0, 0x80, 0x80, 4, 0, 17}, bytes.Repeat([]byte{1}, 17)...), // too many durations
	} {
		if s, _, err := CutLimitSet(bad); err == nil {
			t.Errorf("%v was accepted as %+v", bad, s)
		}
	}
}
