package limiter

import (
	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/lease"
	"github.com/rlstore/rlstore/policy"
)

// replyBuilder builds the parts of a reply that results share: the limits they refer to.
type replyBuilder struct {
	sets  [][]byte
	known map[string]int
	res   api.Result // scratch
}

// number returns the index of an encoded set in the reply. It adds the set if it is new.
func (a *replyBuilder) number(enc []byte) int {
	at, ok := a.known[string(enc)]
	if !ok {
		if a.known == nil {
			a.known = map[string]int{}
		}
		at = len(a.sets)
		a.known[string(enc)] = at
		a.sets = append(a.sets, enc)
	}
	return at
}

// appendUntouched appends the result of a take that passes without being charged: because
// its policy is off, or the store is unavailable and the failure rule says open.
func (a *replyBuilder) appendUntouched(dst []byte, s *policy.Set, source uint8) []byte {
	a.res = api.Result{Status: api.StatusAllowed, Set: a.number(encodeSet(&s.SetInfo, source)), OwnCommit: true, Limits: a.res.Limits[:0]}
	for _, l := range s.Limits {
		a.res.Limits = append(a.res.Limits, api.LimitValues{Remaining: l.Burst})
	}
	return api.AppendResult(dst, &a.res)
}

// appendOutcome appends a decision that this node made from memory. It knows the state of
// the limit that binds. For the other limits it repeats what the store said last. local says
// that the failure rule local decided, and not a lease or a soft bucket.
func (a *replyBuilder) appendOutcome(dst []byte, out *lease.Outcome, local bool) []byte {
	state := out.State
	a.res = api.Result{Status: api.StatusDenied, Binding: out.Binding, OwnCommit: true, Limits: a.res.Limits[:0]}
	if out.Verdict == lease.Allowed {
		a.res.Status = api.StatusAllowed
	}
	if local {
		a.res.Set = a.number(encodeSet(state.Set, api.FromLocal))
	} else {
		a.res.Set, a.res.Commit = a.number(state.Derived.([]byte)), state.Commit
	}
	a.res.Limits = append(a.res.Limits, state.Values...)
	for i := range a.res.Limits {
		a.res.Limits[i].RetryAfter = 0
	}
	a.res.Limits[out.Binding] = api.LimitValues{
		Remaining: max(0, out.Left), RetryAfter: microsUp(out.RetryAfter), ResetAfter: microsUp(out.ResetAfter),
	}
	return api.AppendResult(dst, &a.res)
}

// encodeSet encodes a set for a reply.
func encodeSet(s *api.SetInfo, source uint8) []byte {
	info := *s
	info.Zone, info.MaxKeys, info.Source = nil, 0, source
	return api.AppendSetInfo(nil, &info)
}

// encodeState implements [lease.Config.Derive]. It encodes the set once for all decisions that a
// lease or a soft bucket will make.
func encodeState(s *lease.StoreState) any {
	source := api.FromLease
	if s.Set.Mode == api.Soft {
		source = api.FromSoft
	}
	return encodeSet(s.Set, source)
}

func microsUp(ns int64) uint64 { return (uint64(max(0, ns)) + 999) / 1000 }

// merge builds the reply of a batch from the results of its shards and of this node, in
// the order of the operations.
func merge(pl *plan) []byte {
	replies := make([]*api.Reply, len(pl.parts))
	renumbered := make([][]int, len(pl.parts)) // for each reply, the new indexes of its sets
	var a replyBuilder
	size, replayed := 0, false
	for n, part := range pl.parts {
		if part.err != nil {
			continue
		}
		r, err := api.DecodeReply(part.reply)
		if err != nil {
			part.err = api.NewProblem(api.OutcomeUnknown, "shard %d: %v", part.shard, err)
			continue
		}
		replies[n] = r
		size += len(part.reply)
		replayed = replayed || r.Replayed
		for i := range r.Sets {
			renumbered[n] = append(renumbered[n], a.number(api.AppendSetInfo(nil, &r.Sets[i])))
		}
	}
	// Each result now has its own commit, which nearly always fits in 24 bytes.
	dst := api.BeginReply(make([]byte, 0, size+24*pl.batch.N+64), pl.batch.N, api.Commit{})
	var res api.Result
	for i := range pl.items {
		it := &pl.items[i]
		switch {
		case it.problem != nil:
			dst = appendError(dst, it.problem)
		case it.off:
			dst = a.appendUntouched(dst, it.set, api.FromStore)
		case it.fromMemory:
			dst = a.appendOutcome(dst, &pl.spent[it.at], false)
		default:
			part := pl.parts[it.at]
			if part.err == nil {
				if _, err := replies[it.at].Next(&res); err != nil {
					part.err = api.NewProblem(api.OutcomeUnknown, "shard %d: its response is malformed: %v", part.shard, err)
				}
			}
			if part.err != nil {
				dst = appendError(dst, part.err)
				continue
			}
			res.OwnCommit = true
			if !res.Status.Bare() {
				res.Set = renumbered[it.at][res.Set]
			}
			dst = api.AppendResult(dst, &res)
		}
	}
	dst = api.FinishReply(dst, 0, a.sets)
	if replayed {
		api.MarkReplayed(dst)
	}
	return dst
}

func appendError(dst []byte, p *api.Problem) []byte {
	return api.AppendResult(dst, &api.Result{Status: api.StatusError, Code: p.Code, Detail: p.Detail})
}
