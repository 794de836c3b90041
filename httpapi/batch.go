package httpapi

import (
	"net/http"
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
	sections, err := body.parse(results)
	if err != nil {
		return err
	}
	opts := limiter.Options{ErrorsAsResults: true, IsAbandoned: isAbandoned(r, body.Requests)}
	for i, s := range sections {
		if err := h.fillResults(r, &s.Batch, opts, s.results); err != nil && i == 0 {
			return err
		} else if err != nil { // the caller must not repeat the earlier sections
			s.fail(err)
		}
	}
	for _, res := range results {
		if res.Error != nil {
			r.addIDs(res.Error)
		}
	}
	return respondOK(w, api.BatchResponse{Results: results})
}

// section is a run of requests that fits in one binary batch. Only requests with several budgets need more than one.
type section struct {
	multibudget.Writer
	results []api.BatchResult // those of invalid takes already contain their errors
}

// parse returns the valid takes. results has an element for each request.
func (body *batchBody) parse(results []api.BatchResult) ([]*section, error) {
	if len(body.Requests) == 0 { // decodeJSON rejects too many
		return nil, api.NewProblem(api.InvalidRequest, "the batch has 0 requests; it must have 1 to %d", api.MaxBatch)
	}
	var sections []*section
	var s *section
	var start int // of s in results
	for i := range body.Requests {
		op := multibudget.Request{Op: wire.Op{Kind: wire.Take}}
		if err := parseOp(&op, &body.Requests[i]); err != nil {
			p := api.AsProblem(err)
			if body.Atomic {
				return nil, api.NewProblem(p.Code, "request %d: %s", i, p.Detail)
			}
			results[i].Error = p
			continue
		}
		if s == nil || s.N+op.Len() > api.MaxBatch {
			s, start = new(section), i
			s.Atomic = body.Atomic
			sections = append(sections, s)
		}
		s.Add(&op)
		s.results = results[start : i+1]
	}
	if body.Atomic && len(sections) > 1 {
		return nil, api.NewProblem(api.InvalidRequest,
			"an atomic batch can have at most %d requests, and each budget in also counts as one", api.MaxBatch)
	}
	return sections, nil
}

// fail gives err to the requests that have no result.
func (s *section) fail(err error) {
	for i, res := range s.results {
		if res.Error == nil && res.Decision == nil {
			s.results[i].Error = new(*api.AsProblem(err))
		}
	}
}

// fillResults runs a batch from [batchBody.parse], and fills in the results that have no error yet.
func (h *Handler) fillResults(r *request, b *wire.Batch, opts limiter.Options, results []api.BatchResult) error {
	encoded, err := r.do(b, opts)
	if err != nil {
		return err
	}
	reply, err := wire.DecodeReply(encoded)
	if err != nil {
		return err
	}
	i := 0
	var res result
	for res.op = range multibudget.Requests(b) {
		for results[i].Error != nil {
			i++
		}
		switch err := res.read(reply); {
		case err == nil:
			results[i].Decision = new(h.decision(r, &res))
		case res.Code == api.NotLeader: // only the limiter reports it; the Go client follows the leader
			results[i].Error = h.Limiter.NotLeaderForKey(res.op.Policy, res.op.Key)
		case res.Status == wire.StatusError:
			results[i].Error = api.AsProblem(err)
		default:
			return err
		}
		i++
	}
	return nil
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
