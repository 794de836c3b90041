package wire

import (
	"bytes"
	"encoding/json"
	"errors"
	"math/rand/v2"
	"reflect"
	"testing"

	"github.com/rlstore/rlstore/api"
)

func FuzzDecodeBatch(f *testing.F) {
	r := rand.New(rand.NewPCG(1, 2))
	for range 20 {
		b, _ := randomBatch(r)
		f.Add(AppendBatch(nil, b))
	}
	f.Fuzz(func(t *testing.T, body []byte) {
		b, err := DecodeBatch(body)
		if err != nil {
			if api.AsProblem(err).Code != api.InvalidRequest {
				t.Fatalf("%v is not an invalid request", err)
			}
			return
		}
		for i, op := range b.All() {
			again, rest, err := DecodeOp(AppendOp(nil, op))
			if err != nil || !reflect.DeepEqual(again, op) || len(rest) != 0 {
				t.Fatalf("operation %d, %+v, came back as %+v, %v", i, op, again, err)
			}
			if err := op.Check(); err != nil && api.AsProblem(err).Code != api.InvalidRequest {
				t.Fatalf("%v is not an invalid request", err)
			} else if err == nil && op.Slot() >= api.Slots {
				t.Fatalf("%q has slot %d", op.Subject(), op.Slot())
			}
		}
		once := AppendBatch(nil, b)
		again, err := DecodeBatch(once)
		if err != nil || !bytes.Equal(AppendBatch(nil, again), once) {
			t.Fatalf("the batch changed after encoding and decoding it again: %v", err)
		}
	})
}

func FuzzDecodeReply(f *testing.F) {
	set := AppendSetInfo(nil, &SetInfo{Policy: "p", Limits: []LimitInfo{{Name: "l", Rate: 1, PerNS: 1, Burst: 1}}})
	two := AppendSetInfo(nil, &SetInfo{Policy: "q", Revision: 9, Limits: []LimitInfo{{Name: "a"}, {Name: "b"}}})
	b := BeginReply(nil, 13, api.Commit{Shard: 1})
	for _, r := range []Result{
		{Status: StatusAllowed, Limits: []LimitValues{{1, 2, 3}}},
		{Status: StatusDenied, Set: 1, Binding: 1, Limits: make([]LimitValues, 2),
			Duplicate: true, OwnCommit: true, Commit: api.Commit{Shard: 3}},
		{Status: StatusRefunded, Limits: []LimitValues{{1, 2, 3}}, Refunded: 7},
		{Status: StatusReset},
		{Status: StatusError, Code: api.NoLeader, Detail: "x"},
		{Status: StatusAllowed, Limits: []LimitValues{{1, 2, 3}}, Shadowed: true},
		{Status: StatusAllowed, Limits: []LimitValues{{1, 2, 3}}, WaitUS: 9},
		{Status: StatusHeld, Limits: []LimitValues{{1, 2, 3}}, Hold: &HoldOutcome{ID: HoldID{1, 2}}},
		{Status: StatusHeld, Limits: []LimitValues{{1, 2, 3}}, Hold: &HoldOutcome{ID: HoldID{1, 2}}, Shadowed: true},
		{Status: StatusSettled, Hold: &HoldOutcome{Committed: 70, Refunded: 30}},
		{Status: StatusReleased, Duplicate: true},
		{Status: StatusRenewed},
		{Status: StatusLeased, Limits: []LimitValues{{1, 2, 3}}, Hold: &HoldOutcome{ID: HoldID{1, 2}, Granted: 9}},
	} {
		b = AppendResult(b, &r)
	}
	f.Add(FinishReply(b, 0, [][]byte{set, two}))
	f.Fuzz(func(t *testing.T, b []byte) {
		r, err := DecodeReply(b)
		if err != nil {
			return
		}
		if r.N > api.MaxBatch {
			t.Fatalf("%d results, more than a batch can have", r.N)
		}
		once, err := reencode(t, r)
		if err != nil {
			return
		}
		again, err := DecodeReply(once)
		if err != nil {
			t.Fatalf("can't decode the reply after encoding it again: %v", err)
		}
		if twice, err := reencode(t, again); err != nil || !bytes.Equal(once, twice) {
			t.Fatalf("%x came back as %x, %v", once, twice, err)
		}
	})
}

// reencode decodes all results of a reply, and encodes the reply again.
func reencode(t *testing.T, r *Reply) ([]byte, error) {
	var sets [][]byte
	for i := range r.Sets {
		sets = append(sets, AppendSetInfo(nil, &r.Sets[i]))
	}
	b := BeginReply(nil, r.N, r.Commit)
	var res Result
	for n := 0; ; n++ {
		switch ok, err := r.Next(&res); {
		case err != nil:
			return nil, err
		case ok:
			b = AppendResult(b, &res)
		case n != r.N:
			t.Fatalf("got %d results, want %d", n, r.N)
		default:
			return FinishReply(b, 0, sets), nil
		}
	}
}

func FuzzCutSetInfo(f *testing.F) {
	f.Add(AppendSetInfo(nil, &SetInfo{Policy: "inline:a=1/1s/1"}))
	f.Add(AppendSetInfo(nil, &SetInfo{Policy: "ns/p", Revision: 1 << 63, Limits: []LimitInfo{
		{Name: "burst", Rate: 100, PerNS: 1e9, Burst: 200}, {Name: "daily", Algorithm: 255, Rate: 1 << 62, PerNS: 864e11, Burst: 0},
	}}))
	f.Add(AppendSetInfo(nil, &SetInfo{Policy: "p", Enforcement: Shadow, Limits: []LimitInfo{
		{Name: "m", Algorithm: FixedWindow, Rate: 9, Burst: 9}}, Zone: []api.ZoneShift{{0, 3600}, {1774746000, 7200}}}))
	f.Add(AppendSetInfo(nil,
		&SetInfo{Policy: "p", Mode: ModeLeased, LeaseTTLMS: 5000, Unavailable: FailLocal, UnavailableForMS: 60000, Source: FromLease}))
	f.Fuzz(func(t *testing.T, b []byte) {
		s, rest, err := CutSetInfo(b)
		if err != nil {
			return
		}
		if len(s.Limits) > maxSetLimits || !bytes.HasSuffix(b, rest) {
			t.Fatalf("%d limits, and %x is left of %x", len(s.Limits), rest, b)
		}
		again, none, err := CutSetInfo(AppendSetInfo(nil, &s))
		if err != nil || len(none) != 0 || !reflect.DeepEqual(again, s) {
			t.Fatalf("%+v came back as %+v, %v", s, again, err)
		}
	})
}

func FuzzProblemJSON(f *testing.F) {
	shard := uint32(3)
	p := api.NewProblem(api.NotLeader, "shard %d is led by another node", shard)
	p.Leader, p.Shard, p.SlotMapVersion = "http://127.0.0.1:8102", &shard, 7
	for _, p := range []*api.Problem{p, {Code: api.InvalidPolicy, Errors: []api.FieldError{{Line: 3, Path: "limits[0].rate", Message: "no"}}}, {}} {
		b, err := json.Marshal(p)
		if err != nil {
			f.Fatal(err)
		}
		f.Add(b)
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		p := new(api.Problem)
		if json.Unmarshal(b, p) != nil {
			return
		}
		if p.Error() == "" || api.AsProblem(p) != p || !errors.Is(p, p) {
			t.Fatalf("%+v does not work as an error", p)
		}
		if i := p.Code.Info(); i.Code != p.Code || i.Status == 0 || i.Outcome == "" {
			t.Fatalf("code %q has the details %+v", p.Code, i)
		}
		checkRoundTrip(t, p)
	})
}

func FuzzPolicyJSON(f *testing.F) {
	f.Add([]byte(`{"name":"api","limits":[{"name":"burst","rate":100,"per":"1s","burst":200},` +
		`{"rate":1,"per":"24h"}],"mode":"strict","revision":18446744073709551615}`))
	f.Add([]byte(`{"limits":[{"per":"-1h0m0.000000001s","rate":-9223372036854775808}]}`))
	f.Add([]byte(`{"limits":null}`))
	f.Fuzz(func(t *testing.T, b []byte) {
		p := new(api.Policy)
		if json.Unmarshal(b, p) == nil {
			checkRoundTrip(t, p)
		}
	})
}

func FuzzDurationText(f *testing.F) {
	for _, s := range []string{"1s", "24h", "1h30m", "1.5h", "-2562047h47m16.854775808s", "1us", "0", "month", "20h10m0s", "1h0m0.5s"} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, s string) {
		text, err := json.Marshal(s)
		if err != nil {
			t.Fatal(err)
		}
		var d, again api.Duration
		if d.UnmarshalJSON(text) != nil {
			return
		}
		if text, err = d.MarshalJSON(); err != nil {
			t.Fatal(err)
		}
		if err := again.UnmarshalJSON(text); err != nil || again != d {
			t.Fatalf("%q is %d ns; encoded as %s, it becomes %d ns, %v", s, d, text, again, err)
		}
	})
}

// checkRoundTrip checks that v's JSON does not change when it is decoded and encoded again.
func checkRoundTrip[T any](t *testing.T, v *T) {
	once, err := json.Marshal(v)
	if err != nil {
		t.Fatalf("can't encode %+v: %v", v, err)
	}
	again := new(T)
	if err := json.Unmarshal(once, again); err != nil {
		t.Fatalf("can't decode %s: %v", once, err)
	}
	twice, err := json.Marshal(again)
	if err != nil || !bytes.Equal(once, twice) {
		t.Fatalf("%s came back as %s, %v", once, twice, err)
	}
}
