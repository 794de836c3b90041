package httpapi

import (
	"context"
	"net/http"
	"strconv"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/limiter"
	"github.com/rlstore/rlstore/tracing"
)

func (s *Service) takeBatch(w http.ResponseWriter, r *http.Request) error {
	var req batchRequest
	binary, err := readAndAdmit(r, &req)
	if err != nil {
		return err
	}
	if binary != nil {
		if hasReset(binary) {
			if err := s.reauthorize(r); err != nil {
				return err
			}
		}
		return s.serveBinary(w, r, binary, anyKind)
	}
	res, err := s.runJSONBatch(r.Context(), &req)
	if err != nil {
		return err
	}
	for i := range res.Results {
		if p := res.Results[i].Error; p != nil {
			p.Instance, p.RequestID = r.URL.EscapedPath(), w.Header().Get(api.HeaderRequestID)
			p.TraceID = tracing.From(r.Context()).TraceID()
		}
	}
	return respondOK(w, res)
}

// runJSONBatch runs a JSON batch. The problems in its results are not shared, so they can be modified.
func (s *Service) runJSONBatch(ctx context.Context, req *batchRequest) (*api.BatchResponse, error) {
	n := len(req.Requests)
	if n == 0 || n > api.MaxBatch {
		return nil, api.NewProblem(api.InvalidRequest, "the batch has %d requests; it must have 1 to %d", n, api.MaxBatch)
	}
	b := batchBuilder{Batch: api.Batch{Atomic: req.Atomic}, allowInline: s.AllowInline}
	out := &api.BatchResponse{Results: make([]api.BatchResult, n)}
	for i := range req.Requests {
		if err := b.add(api.Take, &req.Requests[i]); err != nil {
			p := api.AsProblem(err)
			if req.Atomic {
				return nil, api.NewProblem(p.Code, "request %d: %s", i, p.Detail)
			}
			out.Results[i].Error = p
		}
	}
	if b.N == 0 {
		return out, nil
	}
	reply, err := s.runBatch(ctx, &b.Batch, limiter.Options{ErrorsAsResults: true})
	if err != nil {
		return nil, err
	}
	rep, err := api.DecodeReply(reply)
	if err != nil {
		return nil, err
	}
	for i := range out.Results {
		if out.Results[i].Error != nil {
			continue
		}
		a := answer{key: *req.Requests[i].Key}
		if err := a.decodeNext(rep); err != nil {
			return nil, err
		}
		if a.res.Status == api.StatusError {
			p := api.AsProblem(withInlineErrors(a.res.Problem(), &req.Requests[i]))
			if p.Code == api.NotLeader {
				to := s.Limiter.NotLeader(b.Policies[b.ref(&req.Requests[i])].Name, a.key)
				p.Leader, p.Shard, p.SlotMapVersion = to.Leader, to.Shard, to.SlotMapVersion
			}
			out.Results[i].Error = p
			continue
		}
		d := a.decision()
		out.Results[i].Decision = &d
	}
	return out, nil
}

// anyKind allows all kinds of operations in a binary batch.
const anyKind api.Kind = 0xff

// serveBinary runs a binary batch and sends a binary reply.
func (s *Service) serveBinary(w http.ResponseWriter, r *http.Request, b *api.Batch, kind api.Kind) error {
	w.Header().Set(api.HeaderSlotMap, strconv.FormatUint(s.Node.Catalog().SlotMapVersion(), 10))
	if kind != anyKind {
		if err := checkKind(b, kind); err != nil {
			return err
		}
	}
	reply, err := s.runBatch(r.Context(), b, limiter.Options{})
	if err != nil {
		return s.Limiter.AttachPolicies(b, err)
	}
	respondBytes(w, http.StatusOK, api.MediaBatch, reply)
	return nil
}

func hasReset(b *api.Batch) bool {
	for _, op := range b.All() {
		if op.Kind == api.Reset {
			return true
		}
	}
	return false
}

func checkKind(b *api.Batch, kind api.Kind) error {
	for i, op := range b.All() {
		if op.Kind != kind {
			return api.NewProblem(api.InvalidRequest, "operation %d is a %s, but this route only accepts %s; use /v1/take/batch", i, op.Kind, kind)
		}
	}
	return nil
}
