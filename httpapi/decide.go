package httpapi

import (
	"cmp"
	"net/http"
	"time"

	"github.com/gorilla/mux"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/pipeline/multibudget"
	"github.com/rlstore/rlstore/internal/wire"
	"github.com/rlstore/rlstore/limiter"
)

// emptyRefundWarning accompanies "refunded": 0. A shard's reply doesn't say what else the refund has changed.
const emptyRefundWarning = "refunded covers only the tightest limit, so any other limits and billed usage may still " +
	"have changed; check GET /v1/usage before you repeat the refund"

// serveOp returns the routeFunc for a single operation, such as a take or a refund.
func serveOp(kind wire.Kind) routeFunc {
	return func(h *Handler, w http.ResponseWriter, r *request) error {
		q := &r.query // contains only the parameters that this route accepts
		denyStatus := q.choice("deny_status", "429", "403")
		afterMS := uint32(q.count("after_ms", 0, api.MaxWait))
		wantsHeld := q.flag("held", false) || afterMS > 0
		stale := q.choice("consistency", "linearizable", "stale") == "stale" || wantsHeld
		hold, err := parseHold(kind, mux.Vars(r.Request)["id"])
		if err := cmp.Or(q.err, err); err != nil {
			return err
		}
		body := newOpBody(kind)
		binary, err := h.host.ReadOperations(r, body, kind.ActsOnHold())
		switch {
		case err != nil:
			return err
		case binary != nil && (denyStatus != "" || stale):
			return api.NewProblem(api.InvalidRequest, "%s does not work with binary batches", r.URL.RawQuery)
		case binary != nil:
			if err := checkRoute(binary, kind, hold); err != nil {
				return err
			}
			return h.serveBinary(w, r, binary)
		case wantsHeld:
			peek, err := h.host.PeekHeld(r, body, afterMS)
			if err != nil {
				return err
			}
			return respondOK(w, peek)
		}

		res, err := h.runOne(r, wire.Op{Kind: kind, Hold: hold}, body, stale)
		if err != nil {
			return err
		}
		if kind == wire.Take || kind.MakesHold() {
			h.setRateLimitHeaders(w.Header(), r, res)
		}
		if res.Status == wire.StatusDenied && denyStatus != "" {
			res.respondDenied(w, r, h.decision(r, res), denyStatus)
			return nil
		}
		if kind == wire.Refund && res.summary.Refunded == 0 {
			w.Header().Set(api.HeaderWarning, emptyRefundWarning)
		}
		return respondOK(w, h.response(r, res))
	}
}

// parseHold returns the reservation or permit with this ID, or nil if this kind of operation doesn't act on one.
func parseHold(kind wire.Kind, text string) (*wire.HoldArgs, error) {
	if !kind.ActsOnHold() {
		return nil, nil
	}
	parse := wire.ParseReservation
	if kind.ActsOnPermit() {
		parse = wire.ParsePermit
	}
	id, err := parse(text)
	return &wire.HoldArgs{ID: id}, err
}

// checkRoute checks that every operation in a binary batch has the kind and the hold ID that the URL specifies. hold is
// nil if the URL names no hold.
func checkRoute(b *wire.Batch, kind wire.Kind, hold *wire.HoldArgs) error {
	for i, op := range b.All() {
		if hold != nil && (op.Hold == nil || op.Hold.ID != hold.ID) {
			return api.NewProblem(api.InvalidRequest, "operation %d has a different id than the URL", i)
		}
		if op.Kind != kind {
			return api.NewProblem(api.InvalidRequest,
				"operation %d has the kind %s, but this route only accepts %s; use /v1/take/batch", i, op.Kind, kind)
		}
	}
	return nil
}

// runOne fills in op from the request body, runs it as a batch with a single request, and decodes the result. If stale
// is set, the operation is a peek that reads a replica instead of going through the log.
func (h *Handler) runOne(r *request, op wire.Op, body opBody, stale bool) (*result, error) {
	op.WantsUsed = op.Kind == wire.Peek
	res := &result{op: multibudget.Request{Op: op}}
	if err := parseOp(&res.op, body); err != nil {
		return nil, err
	}
	var b multibudget.Writer
	b.Add(&res.op)
	reset, isReset := body.(*resetBody)
	unblocks := isReset && reset.KeepUsage == nil
	if unblocks { // last, because a denial before the refill would start another block
		unblock := res.op
		unblock.Op = wire.Op{Kind: wire.Unblock, Key: res.op.Key}
		b.Add(&unblock)
	}

	opts := limiter.Options{WantsHeld: op.WantsHeld, AfterMS: op.AfterMS}
	if stale {
		opts.StaleAge = new(time.Duration)
	}
	encoded, err := r.do(&b.Batch, opts)
	if err != nil {
		return nil, err
	}
	if stale {
		res.ageMS = new(api.Millis(max(*opts.StaleAge, 0)))
	}
	reply, err := wire.DecodeReply(encoded)
	if err != nil {
		return nil, err
	}
	if err := res.read(reply); err != nil || !unblocks {
		return res, err
	}
	if err := new(result).read(reply); err != nil {
		return nil, api.NewProblem(api.OutcomeUnknown, "the key was refilled, but may still be blocked: %v", err)
	}
	return res, nil
}
