package httpapi

import (
	"net/http"
	"slices"
	"strconv"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/pipeline/multibudget"
	"github.com/rlstore/rlstore/internal/wire"
	"github.com/rlstore/rlstore/limiter"
)

type batchBody struct {
	Atomic   bool       `json:"atomic"`
	Requests []takeBody `json:"requests"`
}

// errEmptyBatch has no counterpart for too many requests, which decodeJSON rejects.
var errEmptyBatch = api.NewProblem(api.InvalidRequest, "the batch has 0 requests; it must have 1 to %d", api.MaxBatch)

func (h *Handler) takeBatch(w http.ResponseWriter, r *request) error {
	var body batchBody
	binary, err := h.host.ReadOperations(r, &body, false)
	if err != nil {
		return err
	}
	if binary != nil {
		return h.serveBinary(w, r, binary)
	}
	results := make([]api.BatchResult, len(body.Requests))
	out := batchResults{
		succeed: func(place int, res *result) { results[place].Decision = new(h.decision(r, res)) },
		fail:    func(place int, err error) { results[place].Error = r.problemOf(err) },
	}
	takes, err := body.parse(out)
	if err != nil {
		return err
	}
	if err := h.runSections(r, takes, out); err != nil {
		return err
	}
	return respondOK(w, api.BatchResponse{Results: results})
}

// parse returns the valid takes, and fails the others.
func (body *batchBody) parse(out batchResults) (takes sections, _ error) {
	if len(body.Requests) == 0 {
		return nil, errEmptyBatch
	}
	for i := range body.Requests {
		op := multibudget.Request{Op: wire.Op{Kind: wire.Take}}
		switch err := parseOp(&op, &body.Requests[i]); {
		case err == nil:
			takes.add(i, &op)
		case body.Atomic:
			p := api.AsProblem(err)
			return nil, api.NewProblem(p.Code, "request %d: %s", i, p.Detail)
		default:
			out.fail(i, err)
		}
	}
	if !body.Atomic {
		return takes, nil
	}
	if len(takes) > 1 {
		return nil, api.NewProblem(api.InvalidRequest,
			"an atomic batch can have at most %d requests, and each budget in also counts as one", api.MaxBatch)
	}
	takes[0].Atomic = true
	return takes, nil
}

// batchResults receives the outcome of each request, with its place in the JSON batch.
type batchResults struct {
	succeed func(place int, res *result) // res is valid only during the call
	fail    func(place int, err error)
}

// problemOf returns the problem for one request of a batch.
func (r *request) problemOf(err error) *api.Problem {
	p := new(*api.AsProblem(err))
	r.addIDs(p)
	return p
}

// section is a run of requests that fits in one binary batch. Only requests with several budgets need more than one.
type section struct {
	multibudget.Writer
	places    []int // of its requests in the JSON batch
	mustCount bool  // see [mustCount]
}

type sections []*section

func (list *sections) add(place int, op *multibudget.Request) {
	if n := len(*list); n == 0 || (*list)[n-1].N+op.Len() > api.MaxBatch {
		*list = append(*list, new(section))
	}
	s := (*list)[len(*list)-1]
	s.Add(op)
	s.places = append(s.places, place)
	s.mustCount = s.mustCount || mustCount(op)
}

// runSections decides the sections in order. It returns an error only if the first one has failed as a whole, because
// the caller must not repeat a section that was applied.
func (h *Handler) runSections(r *request, list sections, out batchResults) error {
	mayBeDropped := !slices.ContainsFunc(list, func(s *section) bool { return s.mustCount })
	opts := limiter.Options{ErrorsAsResults: true, IsAbandoned: mayBeDropped && r.hasHungUp()}
	for i, s := range list {
		undecided, err := h.runSection(r, s, opts, out)
		if err != nil && i == 0 {
			return err
		}
		for _, place := range undecided {
			out.fail(place, err)
		}
	}
	return nil
}

// runSection delivers the results of a section. After an error, it returns the places that have none.
func (h *Handler) runSection(r *request, s *section, opts limiter.Options, out batchResults) (rest []int, _ error) {
	rest = s.places
	encoded, err := r.do(&s.Batch, opts)
	if err != nil {
		return rest, err
	}
	reply, err := wire.DecodeReply(encoded)
	if err != nil {
		return rest, err
	}
	var res result
	for res.op = range multibudget.Requests(&s.Batch) {
		switch err := res.read(reply); {
		case err == nil:
			out.succeed(rest[0], &res)
		case res.Code == api.NotLeader && !res.op.Kind.ActsOnHold(): // only the limiter reports it, not an edge
			out.fail(rest[0], h.Limiter.NotLeaderForKey(res.op.Policy, res.op.Key))
		case res.Status == wire.StatusError:
			out.fail(rest[0], err)
		default:
			return rest, err
		}
		rest = rest[1:]
	}
	return nil, nil
}

// serveBinary runs a binary batch and sends a binary reply.
func (h *Handler) serveBinary(w http.ResponseWriter, r *request, b *wire.Batch) error {
	w.Header().Set(api.HeaderSlotMap, strconv.FormatUint(h.Catalog.CatalogView().SlotMapVersion(), 10))
	reply, err := r.do(b, limiter.Options{Hints: true})
	if err != nil {
		return err
	}
	respondBytes(w, http.StatusOK, api.MediaBatch, reply)
	return nil
}
