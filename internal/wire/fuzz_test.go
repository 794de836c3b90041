package wire

import (
	"bytes"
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
			again, rest, err := CutOp(AppendOp(nil, op))
			if err != nil || !reflect.DeepEqual(again, op) || len(rest) != 0 {
				t.Fatalf("operation %d, %+v, came back as %+v, %v", i, op, again, err)
			}
			if err := op.Check(); err != nil && api.AsProblem(err).Code != api.InvalidRequest {
				t.Fatalf("%v is not an invalid request", err)
			} else if err == nil && op.Hold != nil && op.Hold.ID.Slot() >= api.Slots {
				t.Fatalf("%q has slot %d", op.Subject(), op.Hold.ID.Slot())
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
	f.Add(sampleReply(nil))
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
		sets = append(sets, AppendLimitSet(nil, &r.Sets[i]))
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

func FuzzCutLimitSet(f *testing.F) {
	for _, tt := range setLayouts {
		f.Add(tt.want)
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		s, rest, err := CutLimitSet(b)
		if err != nil {
			return
		}
		if len(s.Limits) > maxSetLimits || !bytes.HasSuffix(b, rest) {
			t.Fatalf("%d limits, and %x is left of %x", len(s.Limits), rest, b)
		}
		again, none, err := CutLimitSet(AppendLimitSet(nil, &s))
		if err != nil || len(none) != 0 || !reflect.DeepEqual(again, s) {
			t.Fatalf("%+v came back as %+v, %v", s, again, err)
		}
	})
}
