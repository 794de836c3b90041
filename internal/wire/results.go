package wire

import "iter"

// OpResult is an operation with its result.
type OpResult struct {
	Op Op
	Result
	LimitSet *LimitSet // nil if the result has no limits
}

// Results iterates over the operations of b and their results. It yields nothing if a shard replayed the reply for a
// session's retry, and stops where the reply is malformed. Each value is only valid until the next one.
func (b *Batch) Results(reply []byte) iter.Seq[*OpResult] {
	return func(yield func(*OpResult) bool) {
		r, err := DecodeReply(reply)
		if err != nil || r.Replayed {
			return
		}
		var res OpResult
		for _, res.Op = range b.All() {
			if ok, _ := r.Next(&res.Result); !ok {
				return
			}
			res.LimitSet = nil
			if res.Status.HasLimits() {
				res.LimitSet = &r.Sets[res.SetIndex]
			}
			if !yield(&res) {
				return
			}
		}
	}
}
