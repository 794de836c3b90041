package decide

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/accounting"
	"github.com/rlstore/rlstore/fsm/bucket"
	"github.com/rlstore/rlstore/fsm/internal/table"
	"github.com/rlstore/rlstore/fsm/retries"
	"github.com/rlstore/rlstore/fsm/store"
	"github.com/rlstore/rlstore/internal/wire"
	"github.com/rlstore/rlstore/internal/wire/formats"
)

// Batch is a decoded batch of an entry. Its operations are still encoded.
type Batch struct {
	wire.Batch                  // without Policies; Ops aliases the entry, and has the operations that are not decoded yet
	Sets       []bucket.Edition // the interned limits of its policies
	Offset     uint32           // number of its first operation in the entry
	Format     uint8            // of the entry

	decoded int          // how many operations have been cut from Ops
	keys    retries.Keys // of those
}

// decodeNext decodes the batch's next operation into op.
func (in *Batch) decodeNext(op *bucket.Op) (err error) {
	op.Op, in.Ops, err = wire.CutOp(in.Ops)
	if err != nil {
		return fmt.Errorf("operation %d: %w", in.decoded, err)
	}
	op.Caller = in.CallerID
	op.Offset = in.Offset + uint32(in.decoded)
	if op.Kind.ActsOnHold() {
		in.keys.Add(op.Hold.ID.Slot() % api.Slots) // the id is checked later
	} else {
		if op.PolicyIndex >= len(in.Sets) {
			return fmt.Errorf("operation %d: policy %d of %d", in.decoded, op.PolicyIndex, len(in.Sets))
		}
		op.Locate(in.Sets[op.PolicyIndex])
		if op.Kind == wire.Pause && !formats.Pauses.In(op.Set.Format) {
			return fmt.Errorf("operation %d: a pause needs a later format", in.decoded)
		}
		if op.Kind == wire.Sync && op.Costs != "" && !formats.SyncCosts.In(in.Format) {
			return fmt.Errorf("operation %d: a sync with costs needs a later format", in.decoded)
		}
		in.keys.Add(op.Slot)
	}
	in.decoded++
	if in.decoded == in.N && len(in.Ops) != 0 {
		return errors.New("there are bytes after its last operation")
	}
	return nil
}

func (in *Batch) decodeAll() ([]bucket.Op, error) {
	ops := make([]bucket.Op, in.N)
	for i := range ops {
		if err := in.decodeNext(&ops[i]); err != nil {
			return nil, err
		}
	}
	return ops, nil
}

// applyAtomic applies all operations of a batch, or none.
func (d *Decider) applyAtomic(in *Batch) error {
	ops, err := in.decodeAll()
	if err != nil {
		return err
	}
	r := request{Decider: d, batch: &atomicBatch{requestIDs: map[string]bool{}, ifDenied: make([]bucket.Result, in.N)}}
	r.run(ops)
	r.answer()
	return nil
}

// lookahead has the next operations of a batch, so that their records can be prefetched together.
type lookahead struct {
	takes  [table.MaxPrefetch]plainTake // each has its Budget, even if the operation is in ops
	ops    [table.MaxPrefetch]bucket.Op // those that are no plain takes, or were expanded
	hashes [table.MaxPrefetch]uint64    // of the buckets
}

// applyEach applies the requests of a batch in order.
func (d *Decider) applyEach(in *Batch) error {
	ahead, usedOps := &d.ahead, 0
	metered := slices.ContainsFunc(in.Sets, func(e bucket.Edition) bool { return e.Set.Meters != nil })
	for in.decoded < in.N {
		first := in.decoded
		if err := d.decodeAhead(in); err != nil {
			return err
		}
		n := in.decoded - first
		if n > 1 {
			d.prefetch(ahead.hashes[:n], metered)
		}
		for i, end := 0, 0; i < n; i = end {
			t := &ahead.takes[i]
			if t.Budget.Count == 0 {
				end = i + 1
				if t.isPlain() && d.tryPlain(t, ahead.hashes[i]) {
					d.finishPlain(t)
					continue
				}
			} else {
				end = min(n, i+int(t.Budget.Count))
				if d.takePlainBudgets(ahead.takes[i:end], ahead.hashes[i:end]) {
					continue
				}
			}
			for j := i; j < end; j++ {
				ahead.expand(j, in.CallerID, in.Offset+uint32(first+j))
			}
			d.applyRequest(ahead.ops[i:end])
			usedOps = max(usedOps, end)
		}
	}

	d.bucket.Key = "" // so that the entry can be freed
	clear(ahead.takes[:min(in.N, len(ahead.takes))])
	clear(ahead.ops[:usedOps])
	d.request.forgetEntry()
	return nil
}

func (d *Decider) prefetch(hashes []uint64, metered bool) {
	d.Store.Table(store.Buckets).Prefetch(hashes)
	if metered {
		d.Ledger.Prefetch(hashes)
	}
}

// decodeAhead decodes as many whole requests as fit into d.ahead.
func (d *Decider) decodeAhead(in *Batch) error {
	ahead := &d.ahead
	for i := range min(table.MaxPrefetch, in.N-in.decoded) {
		t, rest, plain := &ahead.takes[i], in.Ops, false
		if !d.NoShortcut {
			ahead.hashes[i], plain = in.cutPlainTake(t)
		}
		if !plain {
			if err := in.decodeNext(&ahead.ops[i]); err != nil {
				return err
			}
			ahead.hashes[i], t.Budget = ahead.ops[i].BucketHash, ahead.ops[i].Budget
		}
		if i+int(t.Budget.Count-t.Budget.Index) > table.MaxPrefetch { // its request must wait for the next call
			in.Ops, ahead.ops[i] = rest, bucket.Op{}
			in.decoded--
			break
		}
	}
	return nil
}

// applyRequest applies a single operation, or the budgets of one request, and adds the results to the reply.
func (d *Decider) applyRequest(ops []bucket.Op) {
	op := &ops[0]
	if op.Skipped {
		d.reply.addProblem(errSkipped, len(ops))
		return
	}
	if op.Kind.MovesTokensOfKey() || op.Kind == wire.Peek || op.IsBudget() {
		d.request.run(ops)
		d.request.answer()
		return
	}
	d.result.Reset()
	if problem := d.applyOutsideRequest(op, &d.result); problem != nil {
		d.reply.addProblem(problem, 1)
	} else {
		d.reply.add(&d.result)
	}
}

// applyOutsideRequest applies an operation that no limit can deny: one on a hold, or an operator's. The latter always
// concerns the key's own bucket, even if there is no room for it.
func (d *Decider) applyOutsideRequest(op *bucket.Op, res *bucket.Result) *api.Problem {
	if op.Kind.ActsOnHold() {
		return d.applyToHold(op, res)
	}
	if problem := cmp.Or(d.checkOp(op), op.Set.Problem); problem != nil {
		return problem
	}
	switch {
	case op.Kind == wire.SetUsed:
		return d.setUsed(op, res)
	case op.Kind.ChangesCredits():
		return d.Accounts.ChangeCredits(op, d.loadOwn(op), res)
	case op.Kind == wire.Unblock:
		d.Accounts.Keeper().Unblock(op.Set, op.Key)
		d.Accounts.EndPause(op)
	case op.Kind == wire.Pause:
		return d.pause(op, res)
	case op.Kind == wire.Reset:
		d.reset(op)
	default:
		return api.NewProblem(api.Internal, "a shard can't decide an operation of the kind %s", op.Kind)
	}
	res.Status = wire.StatusReset
	return nil
}

// pause pauses op's key, and describes it as a peek would.
func (d *Decider) pause(op *bucket.Op, res *bucket.Result) *api.Problem {
	if problem := d.Accounts.Pause(op); problem != nil {
		return problem
	}
	d.Accounts.View(&d.bucket, op.Edition, op.Key, op.BucketHash)
	v := bucket.View{Bucket: &d.bucket, PausedFor: d.Ledger.PausedFor(accounting.KeyOf(op.Set, op.Key), d.Store.Timestamp)}
	beginResult(res, wire.StatusState, v.Bucket)
	v.DescribeForCost(res, 1)
	v.DescribeObstacle(res, 0)
	res.FitTo(op)
	return nil
}

// loadOwn loads the bucket of op's key into d.bucket.
func (d *Decider) loadOwn(op *bucket.Op) *bucket.Bucket {
	d.Accounts.Load(&d.bucket, op.Edition, op.Key, op.BucketHash)
	return &d.bucket
}
