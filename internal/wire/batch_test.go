package wire

import (
	"bytes"
	"math/rand/v2"
	"reflect"
	"testing"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

func randomBatch(r *rand.Rand) (*Batch, []Op) {
	b := &Batch{Atomic: r.IntN(2) == 0, CallerID: r.Uint64N(3)}
	if r.IntN(2) == 0 {
		b.Session.Seq = 1 + r.Uint64N(1000)
		b.Session.Acked = r.Uint64N(b.Session.Seq)
		b.Session.ID[r.IntN(16)] = byte(r.Uint32())
	}
	for range 1 + r.IntN(3) {
		if r.IntN(4) == 0 {
			b.Policies = append(b.Policies, PolicyRef{Inline: []byte(`[{"rate":1,"per":"1s"}]`)})
		} else {
			b.Policies = append(b.Policies, PolicyRef{Name: "p"})
		}
	}
	var ops []Op
	for range 1 + r.IntN(20) {
		op := Op{Kind: Kind(r.IntN(len(traits)))}
		if op.Kind == extensionMark {
			op.Kind = Take
		}
		if op.Kind.ChangesCredits() {
			op.Grant = &Grant{ID: "pay", Reason: "why", Amount: r.Int64N(api.MaxCost), ExpiresAt: r.Int64N(MaxExpiry)}
		}
		if op.Kind.hasCost() {
			op.Cost = 1 + r.Int64N(api.MaxCost)
		}
		if !op.Kind.ActsOnHold() {
			op.PolicyIndex = r.IntN(len(b.Policies))
			op.Key = string(bytes.Repeat([]byte("k"), 1+r.IntN(300)))
			if r.IntN(3) == 0 {
				op.RequestID = "id"
			}
		}
		if op.Kind == Sync {
			op.Instance = r.Uint64()
		} else if op.Kind.MakesHold() || op.Kind.ActsOnHold() {
			op.Hold = &HoldArgs{ID: NewHoldID(op.Key, [14]byte{byte(r.Uint32()), 13: byte(r.Uint32())})}
			if op.Kind.setsTTL() {
				op.Hold.TTLMS = 1 + r.Int64N(api.MaxTTL)
			}
			op.Hold.NoPermit = op.Kind == Reserve && r.IntN(2) == 0
			op.Hold.CancelOnExpiry = op.Kind == Reserve && r.IntN(2) == 0
			if op.Kind == Lease {
				op.Hold.Need = 1 + r.Int64N(op.Cost)
			}
		}
		if op.Kind == Take && r.IntN(3) == 0 {
			op.MaxWaitMS = 1 + r.Int64N(api.MaxWait)
		}
		op.Overdraw = op.Kind == Take && op.MaxWaitMS == 0 && r.IntN(3) == 0
		op.WantsUsed = op.Kind == Peek && r.IntN(2) == 0
		if op.Kind.allowsCosts() && r.IntN(3) == 0 {
			op.Costs = NewCosts(map[string]int64{"in": r.Int64N(api.MaxCost), "out": 0})
		}
		if op.Kind.AllowsBudgets() && r.IntN(8) == 0 {
			op.Priority, op.Budget.Count = r.IntN(2) == 0, uint8(2+r.IntN(2))
		}
		for op.Budget.Index = range max(1, op.Budget.Count) {
			ops = append(ops, op)
			b.Add(op)
		}
	}
	return b, ops
}

func TestBatchRoundTrip(t *testing.T) {
	r := rand.New(rand.NewPCG(testutil.Seed(t), 0))
	for range 500 {
		want, ops := randomBatch(r)
		body := AppendBatch(nil, want)
		got, err := DecodeBatch(body)
		testutil.Must(t, err)
		if !reflect.DeepEqual(got, want) {
			t.Fatalf("got %+v\nwant %+v", got, want)
		}
		for i, op := range got.All() {
			if !reflect.DeepEqual(op, ops[i]) {
				t.Fatalf("operation %d: %+v; want %+v", i, op, ops[i])
			}
		}
		for cut := range len(body) {
			if _, err := DecodeBatch(body[:cut]); err == nil {
				t.Fatalf("a batch of %d bytes cut to %d was accepted", len(body), cut)
			}
		}
		if _, err := DecodeBatch(append(body, 0)); err == nil {
			t.Fatal("an extra byte at the end was accepted")
		}
	}
}

// This pins the layout described in batch.go.
func TestBatchesKeepTheirLayout(t *testing.T) {
	b := &Batch{Atomic: true, Session: Session{ID: [16]byte{0: 0xaa, 15: 0xbb}, Seq: 300, Acked: 2}}
	b.Add(Op{Kind: Take, PolicyIndex: b.AddPolicy("api"), Cost: 5, Key: "k1", RequestID: "r"})
	b.Add(Op{Kind: Peek, PolicyIndex: b.AddPolicy("api"), Key: "k2"})
	b.Add(Op{Kind: Take, PolicyIndex: b.AddPolicy("api"), Cost: 5, Key: "k3", MaxWaitMS: 300})
	want := []byte{
		1, 1 | 2,
		0xaa, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0xbb, 0xac, 2, 2,
		1, 0, 3, 'a', 'p', 'i',
		3,
		0x10, 0, 5, 2, 'k', '1', 1, 'r',
		1, 0, 2, 'k', '2',
		0x20, 0, 5, 0xac, 2, 2, 'k', '3',
	}
	if got := AppendBatch(nil, b); !bytes.Equal(got, want) {
		t.Errorf("got  %v\nwant %v", got, want)
	}
}

func BenchmarkDecodeBatch(b *testing.B) {
	batch := &Batch{}
	for range 1000 {
		batch.Add(Op{Kind: Take, PolicyIndex: batch.AddPolicy("api"), Cost: 1, Key: "bench:key:000012345"})
	}
	body := AppendBatch(nil, batch)
	b.ReportAllocs()
	for b.Loop() {
		if _, err := DecodeBatch(body); err != nil {
			b.Fatal(err)
		}
	}
	b.ReportMetric(float64(b.N)*1000/b.Elapsed().Seconds(), "takes/s")
}
