package limiter

import (
	"iter"

	"github.com/rlstore/rlstore/api"
)

// decodeUnlessReplayed decodes a reply for code that learns from its results, such as metrics. It returns
// an empty reply if a shard repeated an earlier one for a session, because its results are not
// new, or if the reply is malformed.
func decodeUnlessReplayed(reply []byte) *api.Reply {
	r, err := api.DecodeReply(reply)
	if err != nil || r.Replayed {
		return new(api.Reply)
	}
	return r
}

// results iterates over the operations of b and their results in r. It stops at a malformed
// result. All results share the same memory.
func results(b *api.Batch, r *api.Reply) iter.Seq2[api.Op, *api.Result] {
	return func(yield func(api.Op, *api.Result) bool) {
		var res api.Result
		for _, op := range b.All() {
			if ok, err := r.Next(&res); err != nil || !ok || !yield(op, &res) {
				return
			}
		}
	}
}

// denials iterates over the denied and shadowed operations of b. They share the same memory.
func denials(b *api.Batch, reply []byte) iter.Seq[*api.Denial] {
	return func(yield func(*api.Denial) bool) {
		r := decodeUnlessReplayed(reply)
		var d api.Denial
		for op, res := range results(b, r) {
			if res.Duplicate || res.Status != api.StatusDenied && (!res.Shadowed || res.Status == api.StatusLeased) {
				continue
			}
			set := &r.Sets[res.Set]
			d.Policy, d.Key, d.Shadowed, d.Commit = shownAs(set.Policy), op.Key, res.Shadowed, res.Commit
			d.LimitName, d.Limit, d.Remaining = set.Limits[res.Binding].Name, set.Limits[res.Binding].Burst, res.Limits[res.Binding].Remaining
			d.Cost = op.Costs.Of(d.LimitName, op.Cost)
			if !yield(&d) {
				return
			}
		}
	}
}
