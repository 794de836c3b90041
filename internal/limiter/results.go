package limiter

import (
	"iter"

	"github.com/rlstore/rlstore/api"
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

// opResult is an operation with its result.
type opResult struct {
	op wire.Op
	wire.Result
	set *wire.SetInfo // nil if the result has no limits
}

// results iterates over the operations of b and their results, unless the reply was replayed. It stops at a
// malformed result. Each value is only valid until the next one.
func results(b *wire.Batch, reply []byte) iter.Seq[*opResult] {
	return func(yield func(*opResult) bool) {
		r := decodeUnlessReplayed(reply)
		var res opResult
		for _, res.op = range b.All() {
			if ok, _ := r.Next(&res.Result); !ok {
				return
			}
			res.set = nil
			if res.Status.HasLimits() {
				res.set = &r.Sets[res.Set]
			}
			if !yield(&res) {
				return
			}
		}
	}
}

// isNewDecision reports whether res allows or denies something for the first time.
func isNewDecision(res *wire.Result) bool {
	return !res.Duplicate && (res.Status == wire.StatusDenied || res.Status == wire.StatusAllowed || res.Status == wire.StatusHeld)
}

// malformed returns the problem for a reply that can't be decoded. The shard may have applied its batch.
func malformed(err error) *api.Problem { return api.NewProblem(api.OutcomeUnknown, "%v", err) }
