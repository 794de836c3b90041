package limiter

import (
	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/membucket"
	"github.com/rlstore/rlstore/internal/policy"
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
			renumbered[n] = append(renumbered[n], rb.setIndex(wire.AppendLimitSet(nil, &r.Sets[i])))
		}
	}
	// Each result now has its own commit, which nearly always fits in 24 bytes.
	dst := wire.BeginReply(make([]byte, 0, size+24*pl.batch.N+64), pl.batch.N, api.Commit{})
	for i := range pl.ops {
		planned := &pl.ops[i]
		switch {
		case planned.problem != nil:
			dst = appendError(dst, planned.problem)
		case planned.unenforced:
			dst = wire.AppendResult(dst, rb.uncharged(planned.set, wire.FromStore))
		case planned.fromMemory:
			res := rb.fromMemory(planned.set, &pl.memoryDecisions[planned.decisionIndex])
			switch planned.kind {
			case wire.Peek:
				res.Status = wire.StatusState
			case wire.Refund:
				res.Status = wire.StatusRefunded
			}
			dst = wire.AppendResult(dst, res)
		default:
			n := planned.partIndex
			dst = rb.appendNext(dst, pl.parts[n], replies[n], renumbered[n])
		}
	}
	dst = wire.FinishReply(dst, 0, rb.sets)
	if replayed {
		wire.MarkReplayed(dst)
	}
	return dst
}

// replyBuilder encodes results, and collects the sets of limits that they refer to.
type replyBuilder struct {
	sets       [][]byte
	indexOfSet map[string]int // index in sets, by encoding
	res        wire.Result    // reused for each result
}

// setIndex returns the index of an encoded set in the reply. It adds the set if it is new.
func (rb *replyBuilder) setIndex(enc []byte) int {
	i, ok := rb.indexOfSet[string(enc)]
	if !ok {
		if rb.indexOfSet == nil {
			rb.indexOfSet = map[string]int{}
		}
		i = len(rb.sets)
		rb.indexOfSet[string(enc)] = i
		rb.sets = append(rb.sets, enc)
	}
	return i
}

// uncharged returns the result of a take that passes without being charged: because
// its policy is off, or the store is unavailable and the failure rule says open.
func (rb *replyBuilder) uncharged(s *policy.Set, source wire.Source) *wire.Result {
	rb.res = wire.Result{
		Status: wire.StatusAllowed, SetIndex: rb.setIndex(encodeSet(&s.LimitSet, source)),
		OwnCommit: true, Limits: rb.res.Limits[:0],
	}
	for _, l := range s.Limits {
		rb.res.Limits = append(rb.res.Limits, wire.LimitValues{Remaining: l.Burst})
	}
	return &rb.res
}

// fromMemory returns the result of a decision made from memory. Only the binding limit is up to date; the
// others show the last values from the shard.
func (rb *replyBuilder) fromMemory(set *policy.Set, d *membucket.Decision) *wire.Result {
	if d.Source == wire.FromOpen {
		return rb.uncharged(set, d.Source)
	}
	rb.res = wire.Result{
		Status: wire.StatusDenied, SetIndex: rb.setIndex(encodeSet(d.LastState.Set, d.Source)),
		BindingIndex: d.Binding, OwnCommit: true, Limits: append(rb.res.Limits[:0], d.LastState.Values...),
		Refunded: d.Refunded,
	}
	if d.Verdict == membucket.Allowed {
		rb.res.Status, rb.res.WaitUS = wire.StatusAllowed, wire.CeilMicros(uint64(d.Wait))
	}
	if d.Source != wire.FromLocal {
		rb.res.Commit = d.LastState.Commit
	}
	for i := range rb.res.Limits {
		rb.res.Limits[i].RetryAfterUS = 0
	}
	rb.res.Limits[d.Binding] = wire.LimitValues{
		Remaining:    max(0, d.Remaining),
		RetryAfterUS: wire.CeilMicros(uint64(max(0, d.RetryAfter))),
		ResetAfterUS: wire.CeilMicros(uint64(max(0, d.ResetAfter))),
	}
	return &rb.res
}

// appendNext appends the next result in a part's reply, or the part's error. renumbered maps the
// set indexes of r to those of the merged reply.
func (rb *replyBuilder) appendNext(dst []byte, part *batchPart, r *wire.Reply, renumbered []int) []byte {
	if part.err != nil {
		return appendError(dst, part.err)
	}
	if _, err := r.Next(&rb.res); err != nil {
		part.err = malformedReply(err)
		return appendError(dst, part.err)
	}
	rb.res.OwnCommit = true
	if rb.res.Status.HasLimits() {
		rb.res.SetIndex = renumbered[rb.res.SetIndex]
	}
	return wire.AppendResult(dst, &rb.res)
}

func appendError(dst []byte, p *api.Problem) []byte {
	return wire.AppendResult(dst, &wire.Result{Status: wire.StatusError, Code: p.Code, Detail: p.Detail})
}

// encodeSet encodes a set for a reply.
func encodeSet(s *wire.LimitSet, source wire.Source) []byte {
	set := s.ForReply()
	if s.Action != wire.Allow { // that has its own
		set.Source = source
	}
	return wire.AppendLimitSet(nil, set)
}

// malformedReply returns the problem for a reply that can't be decoded. The shard may have applied its batch.
func malformedReply(err error) *api.Problem { return api.NewProblem(api.OutcomeUnknown, "%v", err) }
