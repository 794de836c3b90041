package decide

import (
	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/bucket"
	"github.com/rlstore/rlstore/internal/wire"
)

// ReplyBytes returns a capacity that the replies to these batches rarely exceed.
func ReplyBytes(batches []Batch) (size int) {
	const perReply, perResult, perLimit, perMeter = 64, 3, 12, 48
	for i := range batches {
		perOp := 0
		for _, e := range batches[i].Sets {
			size += len(e.Set.Encoded)
			perOp = max(perOp, perResult+perLimit*len(e.Set.Limits)+perMeter*len(e.Set.Meters))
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
	serial uint64   // identifies the current reply; see bucket.ReplyForm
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

func (w *replyWriter) add(res *bucket.Result) {
	if res.Set != nil {
		res.SetIndex = w.indexOfSet(res.Edition, res.Variant())
	}
	res.Hold = &res.HoldResult
	w.buf = wire.AppendResult(w.buf, &res.Result)
}

// addProblem adds the same error n times.
func (w *replyWriter) addProblem(p *api.Problem, n int) {
	res := ResultOf(p)
	for range n {
		w.buf = wire.AppendResult(w.buf, &res)
	}
}

// ResultOf returns the result of an operation that has failed.
func ResultOf(p *api.Problem) wire.Result {
	return wire.Result{Status: wire.StatusError, Code: p.Code, Detail: p.Detail}
}

// indexOfSet returns the number of a variant of e in the reply. It adds the set on first use.
func (w *replyWriter) indexOfSet(e bucket.Edition, variant bucket.Variant) int {
	form := e.ReplyForm(variant)
	if form.Reply != w.serial {
		form.Reply, form.Index = w.serial, len(w.sets)
		w.sets = append(w.sets, form.Encoded)
	}
	return form.Index
}
