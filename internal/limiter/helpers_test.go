package limiter

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/wire"
)

// keyIn returns the n-th key of a shard.
func keyIn(shard uint32, n int) string {
	table, _ := api.EvenSlotMap(3).Table()
	for i := 0; ; i++ {
		key := fmt.Sprintf("key%d", i)
		if table[api.Slot(key)] != shard {
			continue
		}
		if n == 0 {
			return key
		}
		n--
	}
}

// namedOp is an operation with the name of its policy instead of an index.
type namedOp struct {
	policy string
	wire.Op
}

func take(policy, key string) namedOp {
	return namedOp{policy, wire.Op{Kind: wire.Take, Cost: 1, Key: key}}
}

func peek(policy, key string) namedOp { return take(policy, key).as(wire.Peek).cost(0) }

func (o namedOp) id(id string) namedOp   { o.RequestID = id; return o }
func (o namedOp) cost(c int64) namedOp   { o.Cost = c; return o }
func (o namedOp) as(k wire.Kind) namedOp { o.Kind = k; return o }
func (o namedOp) lease() namedOp {
	o.Kind, o.Hold = wire.Lease, &wire.Hold{ID: wire.NewHoldID(o.Key, [14]byte{1}), TTLMS: 1000, Need: 1}
	return o
}

func batchOf(ops ...namedOp) *wire.Batch {
	b := &wire.Batch{}
	for _, o := range ops {
		o.Policy = b.Ref(o.policy)
		b.Add(o.Op)
	}
	return b
}

func atomically(b *wire.Batch) *wire.Batch { b.Atomic = true; return b }

func inSession(b *wire.Batch, seq uint64) *wire.Batch {
	b.Session = wire.Session{ID: [16]byte{1}, Seq: seq}
	return b
}

// shortDeadline returns a context for tests that wait for its deadline.
func shortDeadline(t testing.TB) context.Context {
	ctx, cancel := context.WithTimeout(context.Background(), 150*time.Millisecond)
	t.Cleanup(cancel)
	return ctx
}

// mustDo sends a batch that must not fail as a whole, and decodes the reply.
func (n *fakeNode) mustDo(t testing.TB, b *wire.Batch) (*wire.Reply, []wire.Result) {
	t.Helper()
	reply, err := n.Do(t.Context(), b, Options{})
	if err != nil {
		t.Fatalf("the batch failed on %s: %v", n.id, err)
	}
	return decodeReply(t, reply)
}

// wantSource sends a single operation and checks who decided it.
func (n *fakeNode) wantSource(t *testing.T, op namedOp, want wire.Source) {
	t.Helper()
	res, source, err := n.doOne(t, op)
	if err != nil || res.Status == wire.StatusError || source != want {
		t.Fatalf("got %+v from source %d, error %v; want a decision from source %d", res, source, err, want)
	}
}

// decodeReply returns all results of a reply.
func decodeReply(t testing.TB, reply []byte) (*wire.Reply, []wire.Result) {
	t.Helper()
	r, err := wire.DecodeReply(reply)
	if err != nil {
		t.Fatal(err)
	}
	var all []wire.Result
	for {
		var res wire.Result
		ok, err := r.Next(&res)
		if err != nil {
			t.Fatal(err)
		}
		if !ok {
			return r, all
		}
		all = append(all, res)
	}
}

// wantProblem checks the code and the outcome of an error.
func wantProblem(t testing.TB, err error, code api.Code) *api.Problem {
	t.Helper()
	var p *api.Problem
	if !errors.As(err, &p) {
		t.Fatalf("got the error %v; want the problem %s", err, code)
	}
	if p.Code != code || p.Outcome != code.Info().Outcome {
		t.Fatalf("got the problem %v with outcome %s; want %s", p, p.Outcome, code)
	}
	return p
}

// doOne sends a single operation. It returns the result and who decided.
func (n *fakeNode) doOne(t *testing.T, op namedOp) (wire.Result, wire.Source, error) {
	t.Helper()
	reply, err := n.Do(t.Context(), batchOf(op), Options{})
	if err != nil {
		return wire.Result{}, 0, err
	}
	r, all := decodeReply(t, reply)
	if len(all) != 1 {
		t.Fatalf("got %d results, want 1", len(all))
	}
	if all[0].Status == wire.StatusError {
		return all[0], 0, nil
	}
	return all[0], r.Sets[all[0].Set].Source, nil
}
