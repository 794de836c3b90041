package send

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/cluster-test/check"
	"github.com/rlstore/rlstore/cluster-test/oracle"
	"github.com/rlstore/rlstore/internal/wire"
)

// HTTP sends requests to one node, without retries.
type HTTP struct {
	Client  *http.Client
	Addr    string // host:port
	TLS     bool
	Timeout time.Duration
}

// Call sends in and decodes the response into out. Both are JSON, except that in can be a *wire.Batch and out
// a *[]byte. Both can be nil. If the node responds with a problem, the error wraps an *api.Problem.
func (h HTTP) Call(ctx context.Context, method, path string, in, out any) error {
	err := h.call(ctx, method, path, in, out)
	if err == nil {
		return nil
	}
	return markUnknown(fmt.Errorf("%s %s%s: %w", method, h.Addr, path, err))
}

func (h HTTP) call(ctx context.Context, method, path string, in, out any) (err error) {
	var body []byte
	media := api.MediaJSON
	if b, ok := in.(*wire.Batch); ok {
		body, media = wire.AppendBatch(nil, b), api.MediaBatch
	} else if in != nil {
		if body, err = json.Marshal(in); err != nil {
			return err
		}
	}
	ctx, cancel := context.WithTimeout(ctx, h.Timeout)
	defer cancel()
	scheme := "http://"
	if h.TLS {
		scheme = "https://"
	}
	req, err := http.NewRequestWithContext(ctx, method, scheme+h.Addr+path, bytes.NewReader(body))
	if err != nil {
		return err
	}
	req.Header.Set("Content-Type", media)
	resp, err := h.Client.Do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if body, err = io.ReadAll(resp.Body); err != nil {
		return err
	}
	if resp.StatusCode >= 300 {
		var p api.Problem
		if err := json.Unmarshal(body, &p); err != nil || p.Code == "" {
			return fmt.Errorf("%s: %s", resp.Status, body)
		}
		return &p
	}
	switch out := out.(type) {
	case nil:
		return nil
	case *[]byte:
		*out = body
		return nil
	}
	return json.Unmarshal(body, out)
}

// markUnknown adds client.ErrOutcomeUnknown to err, unless err shows that nothing was applied.
func markUnknown(err error) error {
	if p, ok := errors.AsType[*api.Problem](err); ok && p.Outcome == api.NotApplied {
		return err
	}
	if e, ok := errors.AsType[*net.OpError](err); ok && e.Op == "dial" {
		return err
	}
	return fmt.Errorf("%w (%w)", err, client.ErrOutcomeUnknown)
}

// Send sends op as JSON. It must not be a lease or a sync. The answer is valid only if there is no error.
func (h HTTP) Send(op *check.Op) (*oracle.Answer, error) {
	path, body := request(op)
	switch op.Kind {
	case wire.Reset, wire.Unblock:
		return &oracle.Answer{}, h.Call(context.Background(), "POST", path, body, nil)
	case wire.AddCredits, wire.VoidCredits:
		var r api.CreditResponse
		err := h.Call(context.Background(), "POST", path, body, &r)
		return fromCredits(r), err
	case wire.SetUsed:
		var r api.UsageImportResult
		err := h.Call(context.Background(), "POST", path, body, &r)
		if err == nil && len(r.Errors) > 0 {
			err = markUnknown(r.Errors[0].Error)
		}
		return &oracle.Answer{}, err
	}
	var r response
	err := h.Call(context.Background(), "POST", path, body, &r)
	return r.answer(op), err
}

// SendBatch sends takes as one JSON batch, and adds the results to them.
func (h HTTP) SendBatch(takes []*check.Op) {
	batch := api.BatchRequest{Atomic: takes[0].Atomic != 0}
	for _, op := range takes {
		batch.Requests = append(batch.Requests, takeRequest(op))
	}
	var r struct{ Results []response }
	err := h.Call(context.Background(), "POST", "/v1/take/batch", batch, &r)
	for i := range takes {
		switch op := takes[i]; {
		case err != nil:
			Conclude(op, nil, err)
		case r.Results[i].Error != nil:
			Conclude(op, nil, markUnknown(r.Results[i].Error))
		default:
			Conclude(op, r.Results[i].answer(op), nil)
		}
	}
}

// SendBinary sends a binary batch with one operation.
func (h HTTP) SendBinary(b *wire.Batch) (*oracle.Answer, error) {
	var encoded []byte
	if err := h.Call(context.Background(), "POST", "/v1/take/batch", b, &encoded); err != nil {
		return nil, err
	}
	var res wire.Result
	reply, err := wire.DecodeReply(encoded)
	if err == nil {
		_, err = reply.Next(&res)
	}
	if err != nil {
		return nil, markUnknown(err)
	}
	if res.Status == wire.StatusError {
		return nil, markUnknown(api.NewProblem(res.Code, "%s", res.Detail))
	}
	return oracle.AnswerOf(&res, reply), nil
}

func request(op *check.Op) (path string, body any) {
	ttl := api.Duration(millis(cmp.Or(op.TTLMS, api.DefaultTTL))) // as the checker assumes
	switch op.Kind {
	case wire.Take:
		return "/v1/take", takeRequest(op)
	case wire.Refund:
		return "/v1/refund", api.RefundRequest{
			Policy: op.Policy, Key: op.Key, Cost: &op.Cost, Costs: op.Costs, RequestID: op.RequestID,
			Receipt: receipt(op), Also: also(op),
		}
	case wire.AddCredits:
		return "/v1/credits", creditRequest(op)
	case wire.VoidCredits:
		return "/v1/credits/void", api.VoidRequest{Policy: op.Policy, Key: op.Key, ID: op.Grant.ID}
	case wire.Reset:
		return "/v1/reset", map[string]any{"policy": op.Policy, "key": op.Key, "keep_usage": op.KeepUsage}
	case wire.SetUsed:
		r := api.UsageImport{Policy: op.Policy}
		for name, used := range op.Costs {
			r.Usage = append(r.Usage, api.UsageRow{Key: op.Key, LimitName: name, Used: used})
		}
		return "/v1/usage", r
	case wire.Peek, wire.Unblock:
		path = "/v1/" + op.Kind.String()
		if op.Stale {
			path += "?consistency=stale"
		}
		key := api.KeyRequest{Policy: op.Policy, Key: op.Key}
		return path, api.PeekRequest{KeyRequest: key, Also: also(op), Priority: op.Priority}
	case wire.Reserve:
		r := api.ReservationRequest{Policy: op.Policy, Key: op.Key, Cost: &op.Cost, TTL: ttl, RequestID: op.RequestID}
		if r.Also, r.Priority = also(op), op.Priority; op.CancelOnExpiry {
			r.OnExpiry = api.ExpiryCancels
		}
		return "/v1/reservations", r
	case wire.CommitHold:
		return "/v1/reservations/" + wire.HoldID(op.Hold).Reservation() + "/commit", api.SettleRequest{Cost: op.Cost}
	case wire.CancelReservation:
		return "/v1/reservations/" + wire.HoldID(op.Hold).Reservation() + "/cancel", struct{}{}
	case wire.RenewReservation:
		return "/v1/reservations/" + wire.HoldID(op.Hold).Reservation() + "/renew", api.RenewRequest{TTL: ttl}
	case wire.Acquire:
		r := api.PermitRequest{Policy: op.Policy, Key: op.Key, Cost: &op.Cost, TTL: ttl, RequestID: op.RequestID}
		r.Also, r.Priority = also(op), op.Priority
		return "/v1/permits", r
	case wire.RenewPermit:
		return "/v1/permits/" + wire.HoldID(op.Hold).Permit() + "/renew", api.RenewRequest{TTL: ttl}
	case wire.ReleasePermit:
		return "/v1/permits/" + wire.HoldID(op.Hold).Permit() + "/release", struct{}{}
	}
	panic("there is no route for a " + op.Kind.String())
}

func takeRequest(op *check.Op) api.TakeRequest {
	return api.TakeRequest{
		Policy: op.Policy, Key: op.Key, Cost: &op.Cost, Costs: op.Costs,
		RequestID: op.RequestID, MaxWaitMS: op.MaxWaitMS, Overdraw: op.Overdraw, Also: also(op), Priority: op.Priority,
	}
}

func creditRequest(op *check.Op) api.CreditRequest {
	g := op.Grant.API(op.Key)
	return api.CreditRequest{Policy: op.Policy, Key: g.Key, ID: g.ID, Amount: g.Amount, ExpiresAt: g.ExpiresAt}
}

func fromCredits(r api.CreditResponse) *oracle.Answer {
	r.Key = ""
	return &oracle.Answer{Grant: &r.Grant, Credits: r.Balance, Duplicate: r.Duplicate}
}

// response has the fields of all JSON responses.
type response struct {
	api.Decision
	Committed, Refunded, Charged int64

	ReservationID string       `json:"reservation_id"`
	PermitID      string       `json:"permit_id"`
	Error         *api.Problem // of a take in a batch
}

func (r *response) answer(op *check.Op) *oracle.Answer {
	if op.Kind == wire.CommitHold || op.Kind == wire.CancelReservation {
		return &oracle.Answer{
			Committed: r.Committed, Given: r.Refunded, Charged: r.Charged, Duplicate: r.Duplicate, Commit: &r.Commit,
			Receipt: r.Receipt,
		}
	}
	a := &oracle.Answer{
		Allowed: r.Allowed, Limit: r.Limit, Remaining: r.Remaining, Limits: r.Limits,
		RetryAfterMS: r.RetryAfterMS, ResetAfterMS: r.ResetAfterMS, WaitMS: r.WaitMS,
		Shadowed: r.Shadowed, Duplicate: r.Duplicate, Refunded: r.Refunded, Hold: holdID(r.ReservationID + r.PermitID),
		Source: r.Source, Revision: r.PolicyRevision, Commit: &r.Commit, Receipt: r.Receipt,
	}
	if r.Credits != nil {
		a.Credits = *r.Credits
	}
	for _, b := range r.Budgets {
		a.Budgets = append(a.Budgets, (&response{Decision: api.Decision{State: b}}).answer(op))
	}
	return a
}
