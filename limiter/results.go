package limiter

import (
	"iter"

	"github.com/rlstore/rlstore/api"
)

// decodeUnlessReplayed decodes a reply for observers such as metrics. It returns an empty reply if the reply
// is malformed, or if a shard replayed it for a session's retry.
func decodeUnlessReplayed(reply []byte) *api.Reply {
	r, err := api.DecodeReply(reply)
	if err != nil || r.Replayed {
		return new(api.Reply)
	}
	return r
}

// results iterates over the operations of b and their results in r. It stops at a malformed
// result. Each result is only valid until the next one.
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

// denials iterates over the denied and shadowed operations of b. Each is only valid until the next one.
func denials(b *api.Batch, reply []byte) iter.Seq[*api.Denial] {
	return func(yield func(*api.Denial) bool) {
		r := decodeUnlessReplayed(reply)
		var d api.Denial
		for op, res := range results(b, r) {
			denied := res.Status == api.StatusDenied || res.Shadowed && res.Status != api.StatusLeased
			if res.Duplicate || !denied {
				continue
			}
			set := &r.Sets[res.Set]
			d.Policy, d.Key, d.Shadowed, d.Commit = displayName(set.Policy), op.Key, res.Shadowed, res.Commit
			limit := &set.Limits[res.Binding]
			d.LimitName, d.Limit, d.Remaining = limit.Name, limit.Burst, res.Limits[res.Binding].Remaining
			d.Cost = op.Costs.Of(d.LimitName, op.Cost)
			if !yield(&d) {
				return
			}
		}
	}
}
