package httpapi

import (
	"encoding/json/jsontext"
	"maps"
	"net/http"
	"slices"
	"sync"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/pipeline/multibudget"
	"github.com/rlstore/rlstore/internal/policy/describe"
	"github.com/rlstore/rlstore/internal/wire"
)

// batchOps are the operations of POST /v1/batch. Each has the name of its own route.
var batchOps = map[string]wire.Kind{
	"take":               wire.Take,
	"peek":               wire.Peek,
	"refund":             wire.Refund,
	"reserve":            wire.Reserve,
	"reservation-commit": wire.CommitHold,
	"reservation-cancel": wire.CancelReservation,
	"reservation-renew":  wire.RenewReservation,
	"acquire":            wire.Acquire,
	"permit-renew":       wire.RenewPermit,
	"permit-release":     wire.ReleasePermit,
}

type mixedBatchBody struct {
	Requests []batchItem `json:"requests"`
}

type batchItem struct {
	Op   string         `json:"op"`
	ID   *string        `json:"id"`     // what the operation's own route has in its path
	Body jsontext.Value `json:",embed"` // all other fields
}

// mixedBatch serves POST /v1/batch. The limiter uses leases and outage fallbacks only for a batch of one kind, so each
// kind gets its own batch, which also gives it the results of its own route. They run concurrently, and therefore share
// their writes to the log.
func (h *Handler) mixedBatch(w http.ResponseWriter, r *request) error {
	var body mixedBatchBody
	if err := readJSON(r, &body); err != nil {
		return err
	}
	if len(body.Requests) == 0 {
		return errEmptyBatch
	}
	results := make([]any, len(body.Requests))
	out := batchResults{
		succeed: func(place int, res *result) { results[place] = h.response(r, res) },
		fail:    func(place int, err error) { results[place] = api.BatchResult{Error: r.problemOf(err)} },
	}
	byKind := map[wire.Kind]sections{}
	for i := range body.Requests {
		var op multibudget.Request
		if err := body.Requests[i].parse(&op); err != nil {
			out.fail(i, err)
			continue
		}
		list := byKind[op.Kind]
		list.add(i, &op)
		byKind[op.Kind] = list
	}
	var running sync.WaitGroup
	for _, list := range byKind {
		running.Go(func() {
			if err := h.runSections(r, list, out); err != nil {
				list.fail(err, out)
			}
		})
	}
	running.Wait()
	return respondOK(w, map[string][]any{"results": results})
}

func (list sections) fail(err error, out batchResults) {
	for _, s := range list {
		for _, place := range s.places {
			out.fail(place, err)
		}
	}
}

func (item *batchItem) parse(op *multibudget.Request) (err error) {
	kind, ok := batchOps[item.Op]
	switch {
	case !ok:
		names := describe.Or(slices.Sorted(maps.Keys(batchOps)))
		return api.NewProblem(api.InvalidRequest, "op is %.80q; it must be %s", item.Op, names)
	case kind.ActsOnHold() && item.ID == nil:
		return api.NewProblem(api.InvalidRequest, "id is required for %s", item.Op)
	case !kind.ActsOnHold() && item.ID != nil:
		return api.NewProblem(api.InvalidRequest, "%s has no id; remove it, or use request_id", item.Op)
	}
	op.Kind = kind
	op.WantsUsed = kind == wire.Peek
	if op.Hold, err = parseHold(kind, valueOr(item.ID, "")); err != nil {
		return err
	}
	body := newOpBody(kind)
	if len(item.Body) > 0 {
		if err := decodeJSON(item.Body, body); err != nil {
			return err
		}
	}
	return parseOp(op, body)
}
