package limiter

import (
	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/wire"
)

// mergeReplies builds the reply of a batch from the results of its shards and of this node, in
// the order of the operations.
func mergeReplies(pl *plan) []byte {
	replies := make([]*wire.Reply, len(pl.parts))
	renumbered := make([][]int, len(pl.parts)) // for each reply, the new indexes of its sets
	var rb replyBuilder
	size, replayed := 0, false
	for n, part := range pl.parts {
		if part.err != nil {
			continue
		}
		r, err := wire.DecodeReply(part.reply)
		if err != nil {
			part.err = malformedReply(err)
			continue
		}
		replies[n] = r
		size += len(part.reply)
		replayed = replayed || r.Replayed
		for i := range r.Sets {
			renumbered[n] = append(renumbered[n], rb.SetIndex(wire.AppendLimitSet(nil, &r.Sets[i])))
		}
	}
	// Each result now has its own commit, which nearly always fits in 24 bytes.
	dst := wire.BeginReply(make([]byte, 0, size+24*pl.batch.N+64), pl.batch.N, api.Commit{})
	for i := range pl.ops {
		planned := &pl.ops[i]
		switch {
		case planned.problem != nil:
			dst = wire.AppendError(dst, planned.problem)
		case planned.unenforced:
			dst = rb.appendUnenforced(dst, planned)
		case planned.fromMemory:
			d := &pl.memoryDecisions[planned.decisionIndex]
			set := d.Describe(&rb.res, planned.kind, &planned.set.LimitSet)
			rb.res.Receipt = d.receipt
			dst = rb.Append(dst, &rb.res, wire.AppendLimitSet(nil, set))
		default:
			n := planned.partIndex
			dst = rb.appendNext(dst, pl.parts[n], replies[n], renumbered[n])
		}
	}
	dst = rb.Finish(dst)
	if replayed {
		wire.MarkReplayed(dst)
	}
	return dst
}

// replyBuilder encodes the results of a plan.
type replyBuilder struct {
	wire.ReplyBuilder
	res wire.Result // reused for each result
}

// appendUnenforced appends the result of a take that passes because its policy is off.
func (rb *replyBuilder) appendUnenforced(dst []byte, planned *plannedOp) []byte {
	s := planned.set
	rb.res = wire.Result{Status: wire.StatusAllowed, OwnCommit: true, Limits: rb.res.Limits[:0]}
	if planned.wantsReceipt && (s.AllMeters() != nil || s.CreditLimit() >= 0) {
		rb.res.Receipt = wire.ReceiptForNothing
	}
	for _, l := range s.Limits {
		rb.res.Limits = append(rb.res.Limits, wire.LimitValues{Remaining: l.Burst})
	}
	return rb.Append(dst, &rb.res, encodeSet(&s.LimitSet))
}

// appendNext appends the next result in a part's reply, or the part's error. renumbered maps the
// set indexes of r to those of the merged reply.
func (rb *replyBuilder) appendNext(dst []byte, part *batchPart, r *wire.Reply, renumbered []int) []byte {
	if part.err != nil {
		return wire.AppendError(dst, part.err)
	}
	if _, err := r.Next(&rb.res); err != nil {
		part.err = malformedReply(err)
		return wire.AppendError(dst, part.err)
	}
	rb.res.OwnCommit = true
	if rb.res.Status.HasLimits() {
		rb.res.SetIndex = renumbered[rb.res.SetIndex]
	}
	return wire.AppendResult(dst, &rb.res)
}

// encodeSet encodes a set for a reply.
func encodeSet(s *wire.LimitSet) []byte { return wire.AppendLimitSet(nil, s.ForReply()) }

// malformedReply returns the problem for a reply that can't be decoded. The shard may have applied its batch.
func malformedReply(err error) *api.Problem { return api.NewProblem(api.OutcomeUnknown, "%v", err) }
