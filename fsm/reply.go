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
	edition               // what Limits describes; its set is nil if there are none
	overflow    bool      // an overflow bucket made the decision
	paid        bool      // the take has passed, and was charged
	unpaid      limitMask // shadow limits that a paid take was not charged to
	exhausted   limitMask // see bucket.exhausted; only for a denial
	payment     payment   // of a take
	holdResult  wire.HoldResult
	receipt     []byte // the memory of Receipt
}

// reset clears res, but keeps its memory.
func (res *result) reset() {
	limits, receipt := res.Limits[:0], res.receipt
	*res = result{}
	res.Limits, res.receipt = limits, receipt
}

// fitTo removes what the sender of op may not understand.
func (res *result) fitTo(op *operation) {
	if !op.WantsReceipt {
		res.Receipt, res.Credits = "", 0
	}
}

// estimateReplyBytes returns a capacity that the replies to these batches rarely exceed.
func estimateReplyBytes(batches []batch) (size int) {
	const perReply, perResult, perLimit, perMeter = 64, 3, 12, 24
	for i := range batches {
		perOp := 0
		for _, e := range batches[i].sets {
			size += len(e.set.encoded)
			perOp = max(perOp, perResult+perLimit*len(e.set.limits)+perMeter*len(e.set.meters))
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
	serial uint64   // identifies the current reply; see replyForm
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
		res.SetIndex = w.indexOfSet(res.edition, res.variant())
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
	replyVariants
)

// replyVariant returns the encoding of a variant of e.
func (e edition) replyVariant(v byte) []byte {
	full, _, _ := wire.CutLimitSet(e.set.encoded) // it was decoded before
	full.Revision = e.revision
	set := full.ForReply()
	if v&variantBlock != 0 {
		set = full.WithBlock()
	}
	if v&variantOverflow != 0 {
		set.Source = wire.FromOverflow
	}
	return wire.AppendLimitSet(nil, set)
}

// replyForm caches how replies describe a variant of a set.
type replyForm struct {
	encoded  []byte // never changed, because a reply may still need it
	revision uint64 // in encoded
	serial   uint64 // of the last reply that had it
	index    int    // in that reply
}

// indexOfSet returns the number of a variant of e in the reply. It adds the set on first use.
func (w *replyWriter) indexOfSet(e edition, variant byte) int {
	form := &e.set.replies[variant]
	if form.encoded == nil {
		*form = replyForm{encoded: e.replyVariant(variant), revision: e.revision}
	} else if form.revision != e.revision {
		encoded, _ := wire.AppendWithRevision(nil, codec.String(form.encoded), e.revision)
		*form = replyForm{encoded: encoded, revision: e.revision}
	}
	if form.serial != w.serial {
		form.serial, form.index = w.serial, len(w.sets)
		w.sets = append(w.sets, form.encoded)
	}
	return form.index
}
