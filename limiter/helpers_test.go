package limiter

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/test/identity"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/internal/wire"
)

// Keys in the shards 1, 2 and 3.
var k1, k2, k3 = keyIn(1, 0), keyIn(2, 0), keyIn(3, 0)

// keyIn returns the n-th key of a shard.
func keyIn(shard uint32, n int) string {
	for i := 0; ; i++ {
		key := fmt.Sprintf("key%d", i)
		if shardOf[api.Slot(key)] != shard {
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
	o.Kind, o.Hold = wire.Lease, &wire.HoldArgs{ID: wire.NewHoldID(o.Key, [14]byte{1}), TTLMS: 1000, Need: 1}
	return o
}

func batchOf(ops ...namedOp) *wire.Batch {
	b := &wire.Batch{}
	for _, o := range ops {
		o.PolicyIndex = b.AddPolicy(o.policy)
		b.Add(o.Op)
	}
	return b
}

func atomically(b *wire.Batch) *wire.Batch { b.Atomic = true; return b }

func inSession(b *wire.Batch, seq uint64) *wire.Batch {
	b.Session = wire.Session{ID: [16]byte{1}, Seq: seq}
	return b
}

// within returns a context with a timeout.
func within(t testing.TB, timeout time.Duration) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), timeout)
	t.Cleanup(cancel)
	return ctx
}

// answer is the decoded reply to a batch, or its error.
type answer struct {
	t testing.TB
	wire.Reply
	results []wire.Result
	err     *api.Problem
}

func (n *fakeNode) ask(b *wire.Batch) answer { return n.askWith(n.t.Context(), b, Options{}) }

func (n *fakeNode) askWith(ctx context.Context, b *wire.Batch, o Options) answer {
	return n.decode(n.Do(ctx, identity.Admin{}, b, o))
}

func (n *fakeNode) askAs(caller api.Caller, ops ...namedOp) answer {
	return n.decode(n.Do(n.t.Context(), identity.Admin(caller), batchOf(ops...), Options{}))
}

// run sends operations in one batch.
func (n *fakeNode) run(ops ...namedOp) answer { return n.ask(batchOf(ops...)) }

func (n *fakeNode) stalePeek(policy, key string) answer {
	return n.askWith(n.t.Context(), batchOf(peek(policy, key)), Options{StaleAge: new(time.Duration)})
}

func (c *fakeCluster) decode(encoded []byte, err error) answer {
	a := answer{t: c.t}
	if err != nil {
		a.err = err.(*api.Problem)
		testutil.Equal(c.t, "the outcome of "+a.err.Error(), a.err.Outcome, a.err.Code.Info().Outcome)
		return a
	}
	reply, err := wire.DecodeReply(encoded)
	testutil.Must(c.t, err)
	a.Reply, a.results = *reply, make([]wire.Result, reply.N)
	for i := range a.results {
		_, err := reply.Next(&a.results[i])
		testutil.Must(c.t, err)
	}
	return a
}

var statusNames = map[wire.Status]string{
	wire.StatusAllowed: "allowed", wire.StatusDenied: "denied", wire.StatusState: "state",
	wire.StatusRefunded: "refunded", wire.StatusReset: "reset",
}

// source returns who decided an operation.
func (a answer) source(i int) string { return a.Sets[a.results[i].SetIndex].SourceName() }

// String describes each result by its problem code, or by its status and the tokens left. The source follows, unless
// it is the store. For example: "allowed 99, unknown-policy, denied 0 by local". If the whole batch has failed, it
// returns a text such as "failed: no-leader".
func (a answer) String() string {
	if a.err != nil {
		return "failed: " + string(a.err.Code)
	}
	var list []string
	for i, res := range a.results {
		text := cmp.Or(string(res.Code), statusNames[res.Status])
		if res.Status.HasLimits() {
			text += fmt.Sprint(" ", res.Limits[res.BindingIndex].Remaining)
			if source := a.source(i); source != api.SourceStore {
				text += " by " + source
			}
		}
		if res.Duplicate || a.Replayed {
			text += " again"
		}
		list = append(list, text)
	}
	return strings.Join(list, ", ")
}

// want ends the test unless [answer.String] returns text.
func (a answer) want(text string) answer {
	a.t.Helper()
	if got := a.String(); got != text {
		a.t.Fatalf("got %q (error: %v), want %q", got, a.err, text)
	}
	return a
}

// warm lets the cluster charge 10 tokens, so that the node serves the next takes of the key from memory.
func (n *fakeNode) warm(policy, key string) {
	n.t.Helper()
	n.run(slices.Repeat([]namedOp{take(policy, key)}, 10)...)
	n.run(take(policy, key))
	n.run(take(policy, key).as(wire.Refund))
}

// sources sends a take many times, with pauses in between. It counts the allowed ones by who decided.
func (n *fakeNode) sources(op namedOp, times int, pause time.Duration) map[string]int {
	n.t.Helper()
	allowed := map[string]int{}
	for range times {
		if a := n.run(op); a.err != nil || a.results[0].Status == wire.StatusError {
			n.t.Errorf("got %q, want a decision", a)
		} else if a.results[0].Status == wire.StatusAllowed {
			allowed[a.source(0)]++
		}
		time.Sleep(pause)
	}
	return allowed
}
