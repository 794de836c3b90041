package decide

import (
	"github.com/rlstore/rlstore/fsm/bucket"
	"github.com/rlstore/rlstore/fsm/header"
	"github.com/rlstore/rlstore/fsm/internal/shardtest"
	"github.com/rlstore/rlstore/internal/wire"
)

// rig applies batches to a shard, and decodes their results.
type rig struct {
	*shardtest.Shard
	d *Decider
}

func newRig() *rig {
	s := shardtest.New(header.Newest)
	return &rig{s, New(Config{Store: s.Store, Accounts: s.Accounts, Ledger: s.Ledger, CallerMemory: s.CallerMemory})}
}

func (r *rig) applyBatch(atomic bool, ops []wire.Op, sets ...bucket.Edition) (results []wire.Result) {
	in := &Batch{Batch: wire.Batch{Atomic: atomic}, Sets: sets}
	for _, op := range ops {
		in.Add(op)
	}
	r.Index++
	reply := must(wire.DecodeReply(must(r.d.ApplyBatch(nil, in))))
	for res := (wire.Result{}); must(reply.Next(&res)); res = (wire.Result{}) {
		results = append(results, res)
	}
	return results
}

func (r *rig) apply(e bucket.Edition, op wire.Op) wire.Result {
	return r.applyBatch(false, []wire.Op{op}, e)[0]
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func take(key string, cost int64) wire.Op { return wire.Op{Kind: wire.Take, Key: key, Cost: cost} }

// holdOp returns an operation that makes the nth hold of the key "k" for a second, or acts on it.
func holdOp(kind wire.Kind, n int, cost int64) wire.Op {
	id := wire.NewHoldID("k", [14]byte{byte(n), byte(n >> 8)})
	return wire.Op{Kind: kind, Key: "k", Cost: cost, Hold: &wire.HoldArgs{ID: id, TTLMS: 1000, Need: 1}}
}

// withBudget returns op as the first of two budgets. The second has the batch's second policy.
func withBudget(op wire.Op) []wire.Op {
	other := op
	op.Budget, other.Budget, other.PolicyIndex = wire.Budget{Count: 2}, wire.Budget{Index: 1, Count: 2}, 1
	return []wire.Op{op, other}
}
