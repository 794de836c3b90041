package fsm

import (
	"fmt"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/codec"
	"github.com/rlstore/rlstore/internal/wire"
)

// opError says why an operation was not applied. The zero value means success. Sessions store the detail with
// their replies, so changing its wording needs a new format.
type opError struct {
	code   api.Code
	detail string
}

func opErrorf(code api.Code, format string, args ...any) opError {
	return opError{code, fmt.Sprintf(format, args...)}
}

// opErrorOf converts an [api.Problem].
func opErrorOf(err error) opError {
	p := api.AsProblem(err)
	return opError{p.Code, p.Detail}
}

func (e opError) failed() bool { return e.code != "" }

func (e opError) result() wire.Result {
	return wire.Result{Status: wire.StatusError, Code: e.code, Detail: e.detail}
}

// result is the answer to an operation that did not fail.
type result struct {
	wire.Result           // replyWriter fills in SetIndex and Hold
	set         *limitSet // what Limits describes; nil if there are none
	overflow    bool      // an overflow bucket made the decision
	paid        bool      // the take has passed, and was charged
	holdResult  wire.HoldResult
}

// reset clears res, but keeps its memory.
func (res *result) reset() {
	limits := res.Limits[:0]
	*res = result{}
	res.Limits = limits
}

// estimateReplyBytes returns a capacity that the replies to these batches rarely exceed.
func estimateReplyBytes(batches []batch) (size int) {
	const perReply, perResult, perLimit = 64, 3, 12
	for i := range batches {
		perOp := 0
		for _, s := range batches[i].sets {
			size += len(s.encodedForReply)
			perOp = max(perOp, perResult+perLimit*len(s.limits))
		}
		size += perReply + batches[i].N*perOp
	}
	return min(size, 1<<20)
}

// replyWriter encodes one reply after another.
type replyWriter struct {
	buf    []byte
	start  int      // offset of the current reply in buf
	sets   [][]byte // of the current reply, in the order of their first use
	serial uint64   // identifies the current reply; see limitSet.replySerial
}

// begin starts a reply with n results at the end of dst.
func (w *replyWriter) begin(dst []byte, n int, first api.Commit) {
	w.buf, w.start = wire.BeginReply(dst, n, first), len(dst)
	w.serial++
}

// finish returns dst with the complete reply appended.
func (w *replyWriter) finish() []byte {
	dst := wire.FinishReply(w.buf, w.start, w.sets)
	clear(w.sets)
	w.buf, w.sets = nil, w.sets[:0]
	return dst
}

func (w *replyWriter) add(res *result) {
	if res.set != nil {
		res.SetIndex = w.indexOfSet(res)
	}
	res.Hold = &res.holdResult
	w.buf = wire.AppendResult(w.buf, &res.Result)
}

// addErrors adds the same error n times.
func (w *replyWriter) addErrors(e opError, n int) {
	res := e.result()
	for range n {
		w.buf = wire.AppendResult(w.buf, &res)
	}
}

// variant returns 0 if a reply can describe res with its set. Otherwise, it tells how the set must differ.
func (res *result) variant() (v byte) {
	return codec.FlagIf(res.overflow, variantOverflow) | codec.FlagIf(len(res.Limits) > len(res.set.limits), variantBlock)
}

const (
	variantOverflow = 1 << iota // an overflow bucket made the decision
	variantBlock                // see result.describeBlock
)

// replyVariant returns the encoding of a variant of s.
func (s *limitSet) replyVariant(v byte) []byte {
	full, _, _ := wire.CutLimitSet(s.encoded) // it was decoded before
	set := full.ForReply()
	if v&variantBlock != 0 {
		set = full.WithBlock()
	}
	if v&variantOverflow != 0 {
		set.Source = wire.FromOverflow
	}
	return wire.AppendLimitSet(nil, set)
}

// indexOfSet returns the number of the set that describes res in the reply. It adds the set on first use.
func (w *replyWriter) indexOfSet(res *result) int {
	s := res.set
	if v := res.variant(); v != 0 {
		if s.variants[v] == nil {
			s.variants[v] = &limitSet{encodedForReply: s.replyVariant(v)}
		}
		s = s.variants[v]
	}
	if s.replySerial != w.serial {
		s.replySerial, s.replyIndex = w.serial, len(w.sets)
		w.sets = append(w.sets, s.encodedForReply)
	}
	return s.replyIndex
}
