package limiter

import (
	"iter"

	"github.com/rlstore/rlstore/internal/wire"
)

// decodeUnlessReplayed decodes a reply for observers such as metrics. It returns an empty reply if the reply
// is malformed, or if a shard replayed it for a session's retry.
func decodeUnlessReplayed(reply []byte) *wire.Reply {
	r, err := wire.DecodeReply(reply)
	if err != nil || r.Replayed {
		return new(wire.Reply)
	}
	return r
}

// results iterates over the operations of b and their results in r. It stops at a malformed
// result. Each result is only valid until the next one.
func results(b *wire.Batch, r *wire.Reply) iter.Seq2[wire.Op, *wire.Result] {
	return func(yield func(wire.Op, *wire.Result) bool) {
		var res wire.Result
		for _, op := range b.All() {
			if ok, err := r.Next(&res); err != nil || !ok || !yield(op, &res) {
				return
			}
		}
	}
}

// isNewDecision reports whether res allows or denies something for the first time.
func isNewDecision(res *wire.Result) bool {
	return !res.Duplicate && (res.Status == wire.StatusDenied || res.Status == wire.StatusAllowed || res.Status == wire.StatusHeld)
}
