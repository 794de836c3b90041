package wire

import (
	"reflect"
	"testing"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

var (
	sampleSets = []LimitSet{
		{Policy: "one", Limits: []Limit{{Name: "a", Rate: 1, PerNS: 1, Burst: 1}}},
		{Policy: "two", Revision: 7, Limits: []Limit{{Name: "a", Rate: 100, PerNS: 1e9, Burst: 200}, {Name: "b"}}},
	}
	sampleCommit = api.Commit{Shard: 3, Index: 884213, Offset: 17, TimeNS: 93200000000}
	ownCommit    = api.Commit{Shard: 9, Index: 1 << 40, Offset: 77, TimeNS: 1 << 50}
	oneLimit     = []LimitValues{{199, 0, 10_000, 0}}
	twoLimits    = []LimitValues{{199, 0, 10_000, 0}, {5, 1 << 33, 1 << 40, 0}}

	sampleResults = []Result{
		{Status: StatusAllowed, SetIndex: 1, BindingIndex: 1, Limits: twoLimits},
		{Status: StatusDenied, Duplicate: true, OwnCommit: true, Commit: ownCommit, Limits: oneLimit},
		{Status: StatusRefunded, Limits: oneLimit, Refunded: 12},
		{Status: StatusReset},
		{Status: StatusError, Code: api.CostExceedsBurst, Detail: "too much"},
		{Status: StatusAllowed, Limits: oneLimit, WaitUS: 1 << 40},
		{Status: StatusAllowed, Limits: oneLimit, Shadowed: true, OwnCommit: true, Commit: ownCommit},
		{Status: StatusHeld, Limits: oneLimit, Hold: &HoldResult{ID: HoldID{1, 2}}, Shadowed: true},
		{Status: StatusSettled, Hold: &HoldResult{Committed: 70, Refunded: 30}},
		{Status: StatusReleased, Duplicate: true},
		{Status: StatusRenewed},
		{Status: StatusLeased, Limits: oneLimit, Hold: &HoldResult{ID: HoldID{1, 15: 2}, Granted: 300}},
		{Status: StatusState, Limits: oneLimit},
	}
)

// sampleReply appends a reply with sampleResults to dst.
func sampleReply(dst []byte) []byte {
	b := BeginReply(dst, len(sampleResults), sampleCommit)
	for i := range sampleResults {
		b = AppendResult(b, &sampleResults[i])
	}
	return FinishReply(b, len(dst), [][]byte{AppendLimitSet(nil, &sampleSets[0]), AppendLimitSet(nil, &sampleSets[1])})
}

func TestReplyRoundTrip(t *testing.T) {
	b := sampleReply([]byte("before"))[len("before"):]
	MarkReplayed(b)
	testutil.Equal(t, "ReplyLen", ReplyLen(b), len(sampleResults))
	r, err := DecodeReply(b)
	testutil.Must(t, err)
	if !r.Replayed || r.N != len(sampleResults) || r.Commit != sampleCommit || !reflect.DeepEqual(r.Sets, sampleSets) {
		t.Fatalf("got %+v, want the sample, replayed", r)
	}
	var got Result
	for i, want := range sampleResults {
		if ok, err := r.Next(&got); !ok || err != nil {
			t.Fatalf("result %d: %v, %v", i, ok, err)
		}
		if !want.OwnCommit {
			want.Commit = sampleCommit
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
		if _, err := DecodeReply(b[:cut]); err == nil {
			t.Fatalf("a reply of %d bytes cut to %d was accepted", len(b), cut)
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
	hourly := []Limit{{Rate: 1, PerNS: 3600e9, Burst: 2e9}}
	set := AppendLimitSet(nil, &LimitSet{Policy: "bench", Revision: 1, Limits: hourly})
	reply = FinishReply(reply, 0, [][]byte{set})
	b.ReportAllocs()
	for b.Loop() {
		r, err := DecodeReply(reply)
		for more := true; more && err == nil; {
			more, err = r.Next(&res)
		}
		if err != nil {
			b.Fatal(err)
		}
	}
	b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N)/n, "ns/result")
}

func TestAReplyMarksOverridesWhoseSetEqualsThePolicys(t *testing.T) {
	set := AppendLimitSet(nil, &LimitSet{Policy: "p", Limits: []Limit{{Name: "l", Rate: 1, PerNS: 1, Burst: 5}}})
	reply := BeginReply(nil, 3, api.Commit{})
	for i := range 3 {
		reply = AppendPlainResult(reply, StatusAllowed, 0, int64(i), 0, 0)
	}
	reply = FinishReply(reply, 0, [][]byte{set})
	for range 2 { // the leader marks it, and then the node that has forwarded the batch
		reply = WithOverrides(reply, func(i int) bool { return i == 1 }, [][]byte{set})
		r, err := DecodeReply(reply)
		testutil.Must(t, err)
		for i := range 3 {
			var res Result
			_, err := r.Next(&res)
			testutil.Must(t, err)
			testutil.Equal(t, "overridden", res.Overridden, i == 1)
			testutil.Equal(t, "remaining", res.Limits[0].Remaining, int64(i))
		}
	}
}
