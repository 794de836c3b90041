package limiter

import (
	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/pipeline/localdecide"
	"github.com/rlstore/rlstore/internal/pipeline/multibudget"
	"github.com/rlstore/rlstore/internal/wire"
)

// reply returns the answer to a batch whose requests all have their outcome.
func (pl *plan) reply(opts Options) ([]byte, error) {
	// A single part can answer for the batch, unless its error would hide takes that were charged from memory.
	if len(pl.parts) == 1 && (len(pl.answers)+len(pl.delegated) == 0 || pl.mustStayWhole()) {
		part := pl.parts[0]
		if pl.straddles != nil && part.reply != nil && part.err != nil && part.err.Code == api.NotLeader {
			return nil, pl.straddles // the shard has rejected an atomic batch
		}
		if part.err == nil && pl.wholeInOnePart && pl.delegated == nil {
			return part.reply, nil
		}
		if part.err != nil && (!opts.ErrorsAsResults || part.Batch.Atomic || part.err.Code == api.NotLeader) {
			return nil, part.err
		}
	}
	return mergeReplies(pl), nil
}

// mergeReplies builds the reply of a batch from the results of its shards and of this node, in
// the order of the operations.
func mergeReplies(pl *plan) []byte {
	replies := make([]*wire.Reply, len(pl.parts))
	renumbered := make([][]int, len(pl.parts)) // for each reply, the new indexes of its sets
	var rb replyBuilder
	size, replayed := 0, pl.isReplayed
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
			renumbered[n] = append(renumbered[n], rb.SetIndex(wire.AppendReplySet(nil, &r.Sets[i])))
		}
	}
	// Each result now has its own commit, which nearly always fits in 24 bytes.
	dst := wire.BeginReply(make([]byte, 0, size+24*pl.batch.N+64), pl.batch.N, api.Commit{})
	for i := range pl.requests {
		r := &pl.requests[i]
		for j, b := range pl.budgetsOf(r) {
			switch {
			case r.problem != nil:
				dst = wire.AppendError(dst, r.problem)
			case r.unenforced:
				localdecide.DescribeUnenforced(&rb.res, &b.set.LimitSet, r.wantsReceipt)
				dst = rb.appendDescribed(dst)
			case r.isDelegated:
				rb.res = pl.delegated[i][j]
				dst = rb.appendDescribed(dst)
			case r.fromMemory:
				pl.answers[int(r.firstAnswer)+j].Describe(&rb.res, r.kind)
				dst = rb.appendDescribed(dst)
			case r.isSkipped && pl.parts[r.partIndex].err == nil:
				dst = rb.appendSkipped(dst, replies[r.partIndex], &pl.delegated[i][j])
			default:
				n := r.partIndex
				dst = rb.appendNext(dst, pl.parts[n], replies[n], renumbered[n])
			}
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
	res multibudget.Result // reused for each result
}

// appendDescribed appends rb.res with its set, and with a commit of its own.
func (rb *replyBuilder) appendDescribed(dst []byte) []byte {
	var set []byte
	if rb.res.Set != nil {
		set = wire.AppendReplySet(nil, rb.res.Set)
	}
	rb.res.OwnCommit = true
	return rb.Append(dst, &rb.res.Result, set)
}

// appendNext appends the next result in a part's reply, or the part's error. renumbered maps the
// set indexes of r to those of the merged reply.
func (rb *replyBuilder) appendNext(dst []byte, part *batchPart, r *wire.Reply, renumbered []int) []byte {
	if part.err != nil {
		return wire.AppendError(dst, part.err)
	}
	if _, err := r.Next(&rb.res.Result); err != nil {
		part.err = malformedReply(err)
		return wire.AppendError(dst, part.err)
	}
	rb.res.OwnCommit = true
	if rb.res.Status.HasLimits() {
		rb.res.SetIndex = renumbered[rb.res.SetIndex]
	}
	return wire.AppendResult(dst, &rb.res.Result)
}

// appendSkipped appends a recalled result in place of the next one in r. But if an earlier attempt has not skipped the
// operation, r has its first answer.
func (rb *replyBuilder) appendSkipped(dst []byte, r *wire.Reply, recalled *multibudget.Result) []byte {
	var stored multibudget.Response
	if err := stored.Read(r, 1); err != nil {
		return wire.AppendError(dst, malformedReply(err))
	}
	if rb.res = stored[0]; rb.res.Code == api.NotLeader {
		rb.res = *recalled
	}
	return rb.appendDescribed(dst)
}

// encodeSet encodes a set for a reply.
func encodeSet(s *wire.LimitSet) []byte { return wire.AppendReplySet(nil, s.ForReply()) }

// malformedReply returns the problem for a reply that can't be decoded. The shard may have applied its batch.
func malformedReply(err error) *api.Problem { return api.NewProblem(api.OutcomeUnknown, "%v", err) }
