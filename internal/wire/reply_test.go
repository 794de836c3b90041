package wire

import (
	"reflect"
	"testing"

	"github.com/rlstore/rlstore/api"
)

func TestReplyRoundTrip(t *testing.T) {
	set := SetInfo{Policy: "api", Revision: 7, Limits: []LimitInfo{
		{Name: "burst", Rate: 100, PerNS: 1e9, Burst: 200}, {Name: "daily", Rate: 100000, PerNS: 864e11, Burst: 100000},
	}}
	own := api.Commit{Shard: 9, Index: 1 << 40, Offset: 77, TimeNS: 1 << 50}
	at := api.Commit{Shard: 3, Index: 884213, Offset: 17, TimeNS: 93200000000}
	two := []LimitValues{{199, 0, 10_000}, {5, 1 << 33, 1 << 40}}
	results := []Result{
		{Status: StatusAllowed, Binding: 1, Limits: two},
		{Status: StatusDenied, Duplicate: true, OwnCommit: true, Commit: own, Limits: two},
		{Status: StatusState, Limits: two},
		{Status: StatusRefunded, Limits: two, Refunded: 12},
		{Status: StatusReset},
		{Status: StatusError, Code: api.CostExceedsBurst, Detail: "too much"},
		{Status: StatusAllowed, Limits: two, WaitUS: 1 << 40},
		{Status: StatusAllowed, Limits: two, Shadowed: true, OwnCommit: true, Commit: own},
		{Status: StatusLeased, Limits: two, Hold: &HoldOutcome{ID: HoldID{1, 15: 2}, Granted: 300}},
		{Status: StatusState, Limits: two},
	}
	b := BeginReply([]byte("before"), len(results), at)
	for i := range results {
		b = AppendResult(b, &results[i])
	}
	b = FinishReply(b, len("before"), [][]byte{AppendSetInfo(nil, &set)})
	b = b[len("before"):]
	MarkReplayed(b)
	if n := ReplyLen(b); n != len(results) {
		t.Errorf("ReplyLen = %d, want %d", n, len(results))
	}
	r, err := DecodeReply(b)
	if err != nil {
		t.Fatal(err)
	}
	if !r.Replayed || r.N != len(results) || r.Commit != at || !reflect.DeepEqual(r.Sets, []SetInfo{set}) {
		t.Fatalf("got %+v, want a replayed reply with %d results, commit %+v and set %+v", r, len(results), at, set)
	}
	var got Result
	for i, want := range results {
		if ok, err := r.Next(&got); !ok || err != nil {
			t.Fatalf("result %d: %v, %v", i, ok, err)
		}
		if !want.OwnCommit {
			want.Commit = at
			want.Commit.Offset += uint32(i)
		}
		if len(want.Limits) == 0 {
			want.Limits = got.Limits[:0]
		}
		if !reflect.DeepEqual(got, want) {
			t.Errorf("result %d: %+v\nwant %+v", i, got, want)
		}
	}
	if ok, err := r.Next(&got); ok || err != nil {
		t.Errorf("after the last result: %v, %v", ok, err)
	}
	for cut := range len(b) {
		if r, err := DecodeReply(b[:cut]); err == nil {
			for {
				ok, err := r.Next(&got)
				if err != nil {
					break
				}
				if !ok {
					t.Fatalf("a reply of %d bytes cut to %d was accepted", len(b), cut)
				}
			}
		}
	}
}

func BenchmarkDecodeReply(b *testing.B) {
	const n = 1000
	reply := BeginReply(nil, n, api.Commit{Shard: 1, Index: 1 << 20, TimeNS: 1 << 50})
	res := Result{Status: StatusAllowed, Limits: make([]LimitValues, 1)}
	for i := range n {
		res.Limits[0] = LimitValues{Remaining: int64(2_000_000_000 - i), ResetAfterUS: 3_600_000_000 * uint64(i)}
		reply = AppendResult(reply, &res)
	}
	set := AppendSetInfo(nil, &SetInfo{Policy: "bench", Revision: 1, Limits: []LimitInfo{{Rate: 1, PerNS: 3600e9, Burst: 2e9}}})
	reply = FinishReply(reply, 0, [][]byte{set})
	b.ReportAllocs()
	for b.Loop() {
		r, err := DecodeReply(reply)
		if err != nil {
			b.Fatal(err)
		}
		for {
			ok, err := r.Next(&res)
			if err != nil {
				b.Fatal(err)
			}
			if !ok {
				break
			}
		}
	}
	b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N)/n, "ns/result")
}
