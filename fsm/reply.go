package fsm

import (
	"github.com/rlstore/rlstore/api"
)

// opError says why an operation was not applied. If code is empty, there is no error.
type opError struct {
	code   api.Code
	detail string
}

// failBatch answers all operations of a batch with the same error.
func (m *Buckets) failBatch(dst []byte, in *batch, e opError) []byte {
	start := len(dst)
	dst = api.BeginReply(dst, in.n, m.commit(in.offset))
	for range in.n {
		dst = m.appendError(dst, e)
	}
	return api.FinishReply(dst, start, nil)
}

func (m *Buckets) appendError(dst []byte, e opError) []byte {
	m.res = api.Result{Status: api.StatusError, Code: e.code, Detail: e.detail, Limits: m.res.Limits[:0]}
	return api.AppendResult(dst, &m.res)
}

// commit returns the position of an operation in the log. offset is its number in the entry.
func (m *Buckets) commit(offset uint32) api.Commit {
	return api.Commit{Shard: m.shard, Index: m.index, Offset: offset, TimeNS: m.stamp}
}

// replySets numbers the sets of one reply in the order of their first use.
type replySets struct {
	serial  uint64 // number of the reply; set.index is valid if set.mark is equal
	encoded [][]byte
}

func (r *replySets) begin() {
	r.serial++
	clear(r.encoded)
	r.encoded = r.encoded[:0]
}

// index returns the number of a set. overflow says that an overflow bucket has decided.
func (r *replySets) index(s *set, overflow bool) int {
	if overflow {
		if s.overflow == nil {
			s.overflow = s.ofOverflow()
		}
		s = s.overflow
	}
	if s.mark != r.serial {
		s.mark, s.index = r.serial, len(r.encoded)
		r.encoded = append(r.encoded, s.inReply)
	}
	return s.index
}
