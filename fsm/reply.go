package fsm

import (
	"github.com/rlstore/rlstore/api"
)

// opError says why an operation was not applied. The zero value means success.
type opError struct {
	code   api.Code
	detail string
}

func (e opError) failed() bool { return e.code != "" }

// estimateReplyBytes returns a capacity that the replies to these batches rarely exceed.
func estimateReplyBytes(batches []batch) (size int) {
	const perReply, perResult, perLimit = 64, 3, 12
	for i := range batches {
		perOp := 0
		for _, s := range batches[i].sets {
			size += len(s.inReply)
			perOp = max(perOp, perResult+perLimit*len(s.limits))
		}
		size += perReply + batches[i].n*perOp
	}
	return min(size, 1<<20)
}

// failBatch answers all operations of a batch with the same error.
func (m *Machine) failBatch(dst []byte, in *batch, e opError) []byte {
	start := len(dst)
	dst = api.BeginReply(dst, in.n, m.commit(in.offset))
	return api.FinishReply(m.appendErrors(dst, e, in.n), start, nil)
}

// appendErrors appends the same error n times.
func (m *Machine) appendErrors(dst []byte, e opError, n int) []byte {
	for range n {
		dst = m.appendError(dst, e)
	}
	return dst
}

func (m *Machine) appendError(dst []byte, e opError) []byte {
	m.res = api.Result{Status: api.StatusError, Code: e.code, Detail: e.detail, Limits: m.res.Limits[:0]}
	return api.AppendResult(dst, &m.res)
}

// commit returns the position of an operation in the log. offset is its number in the entry.
func (m *Machine) commit(offset uint32) api.Commit {
	return api.Commit{Shard: m.shard, Index: m.index, Offset: offset, TimeNS: m.stamp}
}

// replySets numbers the sets of one reply in the order of their first use.
type replySets struct {
	serial  uint64 // identifies the current reply; see limitSet.replySerial
	encoded [][]byte
}

func (r *replySets) begin() {
	r.serial++
	clear(r.encoded)
	r.encoded = r.encoded[:0]
}

// index returns the number of s in the reply, adding it on first use. overflow is true if an overflow bucket
// made the decision.
func (r *replySets) index(s *limitSet, overflow bool) int {
	if overflow {
		if s.overflow == nil {
			s.overflow = s.overflowVariant()
		}
		s = s.overflow
	}
	if s.replySerial != r.serial {
		s.replySerial, s.replyIndex = r.serial, len(r.encoded)
		r.encoded = append(r.encoded, s.inReply)
	}
	return s.replyIndex
}
