package wire

import "github.com/rlstore/rlstore/api"

// ReplyBuilder makes one reply from results of different origins. The zero value is ready for use.
type ReplyBuilder struct {
	sets       [][]byte
	indexOfSet map[string]int // index in sets, by encoding; nil while there is at most one
}

// SetIndex returns the index of an encoded set in the reply. It adds the set if it is new.
func (rb *ReplyBuilder) SetIndex(encoded []byte) int {
	if len(rb.sets) == 0 {
		rb.sets = append(rb.sets, encoded)
	}
	if string(rb.sets[0]) == string(encoded) {
		return 0
	}
	i, ok := rb.indexOfSet[string(encoded)]
	if !ok {
		if rb.indexOfSet == nil {
			rb.indexOfSet = map[string]int{}
		}
		i = len(rb.sets)
		rb.indexOfSet[string(encoded)] = i
		rb.sets = append(rb.sets, encoded)
	}
	return i
}

// Append appends a result with its encoded set, which is nil if the result has no limits.
func (rb *ReplyBuilder) Append(dst []byte, r *Result, set []byte) []byte {
	if set != nil {
		r.SetIndex = rb.SetIndex(set)
	}
	return AppendResult(dst, r)
}

// Finish completes the reply in dst, which [BeginReply] has begun.
func (rb *ReplyBuilder) Finish(dst []byte) []byte { return FinishReply(dst, 0, rb.sets) }

// AppendError appends a result with [StatusError].
func AppendError(dst []byte, p *api.Problem) []byte {
	return AppendResult(dst, &Result{Status: StatusError, Code: p.Code, Detail: p.Detail})
}
