package httpapi

import (
	"net/http"
	"strconv"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/wire"
	"github.com/rlstore/rlstore/limiter"
)

type batchBody struct {
	Atomic   bool       `json:"atomic"`
	Requests []takeBody `json:"requests"`
}

func (h *Handler) takeBatch(w http.ResponseWriter, r *request) error {
	var body batchBody
	binary, err := readOperations(r, &body, false)
	if err != nil {
		return err
	}
	if binary != nil {
		return h.serveBinary(w, r, binary)
	}
	b, results, err := body.parse()
	if err == nil && b.N > 0 {
		err = h.fillResults(r, b, results)
	}
	if err != nil {
		return err
	}
	for _, res := range results {
		if res.Error != nil {
			r.addIDs(res.Error)
		}
	}
	return respondOK(w, api.BatchResponse{Results: results})
}

// parse returns a batch of the valid takes, and a result for each request. The results for invalid takes
// already contain their errors.
func (body *batchBody) parse() (*wire.Batch, []api.BatchResult, error) {
	if len(body.Requests) == 0 { // decodeJSON rejects too many
		return nil, nil, api.NewProblem(api.InvalidRequest,
			"the batch has 0 requests; it must have 1 to %d", api.MaxBatch)
	}
	b, results := &wire.Batch{Atomic: body.Atomic}, make([]api.BatchResult, len(body.Requests))
	type policyID struct{ name, limits string }
	indexes := map[policyID]int{} // into b.Policies
	for i := range body.Requests {
		op := operation{Op: wire.Op{Kind: wire.Take}}
		if err := op.parse(&body.Requests[i]); err != nil {
			p := api.AsProblem(err)
			if body.Atomic {
				return nil, nil, api.NewProblem(p.Code, "request %d: %s", i, p.Detail)
			}
			results[i].Error = p
			continue
		}
		id := policyID{op.policy.Name, string(op.policy.Inline)}
		if _, known := indexes[id]; !known {
			indexes[id] = len(b.Policies)
			b.Policies = append(b.Policies, op.policy)
		}
		op.PolicyIndex = indexes[id]
		b.Add(op.Op)
	}
	return b, results, nil
}

// fillResults runs a batch from [batchBody.parse], and fills in the results that have no error yet.
func (h *Handler) fillResults(r *request, b *wire.Batch, results []api.BatchResult) error {
	encoded, err := r.do(b, limiter.Options{ErrorsAsResults: true})
	if err != nil {
		return err
	}
	reply, err := wire.DecodeReply(encoded)
	if err != nil {
		return err
	}
	i, withHeaders := 0, r.Header.Get(api.HeaderHeaders) == "true"
	for _, op := range b.All() {
		for results[i].Error != nil {
			i++
		}
		res := result{op: operation{op, b.Policies[op.PolicyIndex]}}
		switch err := res.decodeNext(reply); {
		case err == nil:
			results[i].Decision = new(res.decision())
			if withHeaders {
				results[i].Headers = h.headersFor(r, &res)
			}
		case res.Code == api.NotLeader && h.edge == nil:
			results[i].Error = h.Limiter.NotLeaderForKey(res.op.policy.Name, res.op.Key)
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
