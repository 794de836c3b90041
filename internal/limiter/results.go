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

// isNewDecision reports whether res allows or denies something for the first time.
func isNewDecision(res *api.Result) bool {
	return !res.Duplicate && (res.Status == api.StatusDenied || res.Status == api.StatusAllowed || res.Status == api.StatusHeld)
}
