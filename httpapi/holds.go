package httpapi

import (
	"crypto/rand"
	"net/http"
	"time"

	"github.com/gorilla/mux"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/limiter"
)

type settleRequest struct {
	Cost  *int64           `json:"cost"`
	Costs map[string]int64 `json:"costs"`
}

type renewRequest struct {
	TTL *string `json:"ttl"`
}

// emptyRequest is the optional body of an operation that needs only the id in the URL.
type emptyRequest struct{}

// makeHold serves new reservations or permits.
func (s *service) makeHold(kind api.Kind) serveFunc {
	return func(w http.ResponseWriter, r *http.Request) error {
		var req reservationRequest
		var fields any = &req
		if kind == api.Acquire {
			fields = &req.permitRequest
		}
		return s.serveDecision(w, r, kind, fields, func(opts limiter.Options) (*answer, error) {
			hold, err := req.hold()
			if err != nil {
				return nil, err
			}
			return s.runOne(r.Context(), kind, &takeRequest{refundRequest: req.refundRequest}, hold, opts)
		})
	}
}

func (req *reservationRequest) hold() (h *api.Hold, err error) {
	h = &api.Hold{Slots: true}
	h.TTL, err = parseTTL(req.TTL)
	if err == nil && req.OnExpiry != nil {
		h.CancelOnExpiry, err = parseOnExpiry(*req.OnExpiry)
	}
	return h, err
}

// withHold adds the id of a reservation or permit to a decision.
func (a *answer) withHold(d *api.Decision) any {
	switch a.kind {
	case api.Reserve:
		res := api.ReservationResponse{Decision: *d}
		if a.res.Hold != nil {
			res.ReservationID = a.res.Hold.ID.Reservation()
		}
		return res
	case api.Acquire:
		res := api.PermitResponse{Decision: *d}
		if a.res.Hold != nil {
			res.PermitID = a.res.Hold.ID.Permit()
		}
		return res
	}
	return d
}

func (s *service) reservationCommit(w http.ResponseWriter, r *http.Request) error {
	var req settleRequest
	a, err := s.onHold(w, r, api.Settle, &req, func(op *api.Op) error {
		op.Costs = api.NewCosts(req.Costs)
		if req.Cost != nil {
			op.Cost = *req.Cost
		} else if op.Costs == "" {
			return api.NewProblem(api.InvalidRequest, "cost is required, or costs")
		}
		return nil
	})
	return respondSettled(w, a, err)
}

func (s *service) reservationCancel(w http.ResponseWriter, r *http.Request) error {
	a, err := s.onHold(w, r, api.Cancel, &emptyRequest{}, nil)
	return respondSettled(w, a, err)
}

func respondSettled(w http.ResponseWriter, a *answer, err error) error {
	if a == nil {
		return err
	}
	return respondOK(w, api.SettleResponse{
		Committed: a.res.Hold.Committed, Refunded: a.res.Hold.Refunded, Charged: a.res.Hold.Charged,
		Duplicate: a.res.Duplicate, Commit: a.res.Commit,
	})
}

func (s *service) reservationRenew(w http.ResponseWriter, r *http.Request) error {
	return s.renew(w, r, api.Extend)
}

func (s *service) permitRenew(w http.ResponseWriter, r *http.Request) error {
	return s.renew(w, r, api.Renew)
}

func (s *service) renew(w http.ResponseWriter, r *http.Request, kind api.Kind) error {
	var req renewRequest
	var ms int64
	a, err := s.onHold(w, r, kind, &req, func(op *api.Op) (err error) {
		ms, err = parseTTL(req.TTL)
		op.Hold.TTL = ms
		return err
	})
	if a == nil {
		return err
	}
	return respondOK(w, api.RenewResponse{Renewed: true, TTLMS: ms, Commit: a.res.Commit})
}

func (s *service) permitRelease(w http.ResponseWriter, r *http.Request) error {
	a, err := s.onHold(w, r, api.Release, &emptyRequest{}, nil)
	if a == nil {
		return err
	}
	return respondOK(w, api.ReleaseResponse{Released: true, Duplicate: a.res.Duplicate, Commit: a.res.Commit})
}

// onHold applies an operation to the hold in the URL. It decodes the body into req, then calls fill
// to complete the operation. The answer is nil after an error, and for a binary request, which
// onHold answers itself.
func (s *service) onHold(w http.ResponseWriter, r *http.Request, kind api.Kind, req any, fill func(*api.Op) error) (*answer, error) {
	parse := api.ParseReservation
	if kind == api.Renew || kind == api.Release {
		parse = api.ParsePermit
	}
	id, err := parse(mux.Vars(r)["id"])
	if err != nil {
		return nil, err
	}
	body, opts, err := readOptionalBody(r, req)
	if err != nil {
		return nil, err
	}
	if body != nil {
		if err := checkHoldID(body, id); err != nil {
			return nil, err
		}
		return nil, s.serveBinary(w, r, body, opts, kind)
	}
	op := api.Op{Kind: kind, Hold: &api.Hold{ID: id}}
	if fill != nil {
		if err := fill(&op); err != nil {
			return nil, err
		}
	}
	if err := op.Check(); err != nil {
		return nil, err
	}
	var b api.Batch
	b.Add(op)
	reply, err := s.runBatch(r.Context(), &b, opts)
	if err != nil {
		return nil, err
	}
	return onlyAnswer(reply, "")
}

// readOptionalBody is like readAndAwaitTurn, but the body is optional.
func readOptionalBody(r *http.Request, req any) (binary *api.Batch, o limiter.Options, err error) {
	if r.ContentLength != 0 {
		return readAndAwaitTurn(r, req)
	}
	o.NoForward, err = forwardingDisabled(r)
	return nil, o, err
}

// checkHoldID checks that all operations of a binary batch are about the hold in the URL.
func checkHoldID(b *api.Batch, id api.HoldID) error {
	for i, op := range b.All() {
		if op.Hold == nil || op.Hold.ID != id {
			return api.NewProblem(api.InvalidRequest, "operation %d has a different id than the URL", i)
		}
	}
	return nil
}

// parseTTL parses a time to live. It returns milliseconds, rounded up.
func parseTTL(s *string) (ms int64, err error) {
	if s == nil {
		return api.DefaultTTL, nil
	}
	d, err := time.ParseDuration(*s)
	if err != nil || d < time.Millisecond || d > api.MaxTTL*time.Millisecond {
		return 0, api.NewProblem(api.InvalidRequest, "ttl is %.80q; it must be 1ms to 24h, such as \"30s\"", *s)
	}
	return api.Millis(d), nil
}

func parseOnExpiry(s string) (cancel bool, err error) {
	switch s {
	case api.ExpiryCommits:
		return false, nil
	case api.ExpiryCancels:
		return true, nil
	}
	return false, api.NewProblem(api.InvalidRequest, "on_expiry is %.80q; it must be %s (the default) or %s", s, api.ExpiryCommits, api.ExpiryCancels)
}

// newHoldID returns an id that can't be guessed: anyone who knows it can settle the hold.
func newHoldID(key string) api.HoldID {
	var random [14]byte
	rand.Read(random[:]) // never fails
	return api.NewHoldID(key, random)
}
