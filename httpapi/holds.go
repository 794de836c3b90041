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

// createHold serves new reservations or permits.
func (s *Service) createHold(kind api.Kind) serveFunc {
	return func(w http.ResponseWriter, r *http.Request) error {
		var req reservationRequest
		var fields any = &req
		if kind == api.Acquire {
			fields = &req.permitRequest
		}
		return s.serveDecision(w, r, kind, fields, func() (*answer, error) {
			hold, err := req.hold()
			if err != nil {
				return nil, err
			}
			return s.runOne(r.Context(), kind, &takeRequest{costRequest: req.costRequest}, hold)
		})
	}
}

func (req *reservationRequest) hold() (*api.Hold, error) {
	ttl, err := parseTTL(req.TTL)
	if err != nil {
		return nil, err
	}
	onExpiry := valueOr(req.OnExpiry, api.ExpiryCommits)
	if onExpiry != api.ExpiryCommits && onExpiry != api.ExpiryCancels {
		return nil, api.NewProblem(api.InvalidRequest,
			"on_expiry is %.80q; it must be %s (the default) or %s", onExpiry, api.ExpiryCommits, api.ExpiryCancels)
	}
	return &api.Hold{Slots: true, TTL: ttl, CancelOnExpiry: onExpiry == api.ExpiryCancels}, nil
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

func (s *Service) commitReservation(w http.ResponseWriter, r *http.Request) error {
	var req settleRequest
	return s.serveHoldOp(w, r, api.Settle, &req, settleResponse, func(op *api.Op) error {
		op.Cost, op.Costs = valueOr(req.Cost, 0), api.NewCosts(req.Costs)
		if req.Cost == nil && op.Costs == "" {
			return api.NewProblem(api.InvalidRequest, "cost is required, or costs")
		}
		return nil
	})
}

func (s *Service) cancelReservation(w http.ResponseWriter, r *http.Request) error {
	return s.serveHoldOp(w, r, api.Cancel, &emptyRequest{}, settleResponse, nil)
}

func settleResponse(a *answer) any {
	return api.SettleResponse{
		Committed: a.res.Hold.Committed, Refunded: a.res.Hold.Refunded, Charged: a.res.Hold.Charged,
		Duplicate: a.res.Duplicate, Commit: a.res.Commit,
	}
}

func (s *Service) renewHold(kind api.Kind) serveFunc {
	return func(w http.ResponseWriter, r *http.Request) error {
		var req renewRequest
		var ttlMS int64
		response := func(a *answer) any { return api.RenewResponse{Renewed: true, TTLMS: ttlMS, Commit: a.res.Commit} }
		return s.serveHoldOp(w, r, kind, &req, response, func(op *api.Op) (err error) {
			ttlMS, err = parseTTL(req.TTL)
			op.Hold.TTL = ttlMS
			return err
		})
	}
}

func (s *Service) releasePermit(w http.ResponseWriter, r *http.Request) error {
	return s.serveHoldOp(w, r, api.Release, &emptyRequest{}, releaseResponse, nil)
}

func releaseResponse(a *answer) any {
	return api.ReleaseResponse{Released: true, Duplicate: a.res.Duplicate, Commit: a.res.Commit}
}

// serveHoldOp serves an operation on the hold in the URL. It decodes a JSON body into req, then calls fill, if not
// nil, to copy its fields into the operation.
func (s *Service) serveHoldOp(w http.ResponseWriter, r *http.Request, kind api.Kind, req any,
	response func(*answer) any, fill func(*api.Op) error) error {
	parse := api.ParseReservation
	if kind == api.Renew || kind == api.Release {
		parse = api.ParsePermit
	}
	id, err := parse(mux.Vars(r)["id"])
	if err != nil {
		return err
	}
	binary, err := readOptionalAndAdmit(r, req)
	if err != nil {
		return err
	}
	if binary != nil {
		if err := checkHoldID(binary, id); err != nil {
			return err
		}
		return s.serveBinary(w, r, binary, kind)
	}
	op := api.Op{Kind: kind, Hold: &api.Hold{ID: id}}
	if fill != nil {
		if err := fill(&op); err != nil {
			return err
		}
	}
	if err := op.Check(); err != nil {
		return err
	}
	var b api.Batch
	b.Add(op)
	reply, err := s.runBatch(r.Context(), &b, limiter.Options{})
	if err != nil {
		return err
	}
	a, err := singleAnswer(reply, "")
	if err != nil {
		return err
	}
	return respondOK(w, response(a))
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
func parseTTL(s *string) (ttlMS int64, err error) {
	if s == nil {
		return api.DefaultTTL, nil
	}
	d, err := time.ParseDuration(*s)
	if err != nil || d < time.Millisecond || d > api.MaxTTL*time.Millisecond {
		return 0, api.NewProblem(api.InvalidRequest, "ttl is %.80q; it must be 1ms to 24h, such as \"30s\"", *s)
	}
	return api.Millis(d), nil
}

// newHoldID returns an id that can't be guessed: anyone who knows it can settle the hold.
func newHoldID(key string) api.HoldID {
	var random [14]byte
	rand.Read(random[:]) // never fails
	return api.NewHoldID(key, random)
}
