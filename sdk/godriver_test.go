//go:build check

package sdk

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/client/rlhttp"
	"github.com/rlstore/rlstore/internal/util/backoff"
	"github.com/rlstore/rlstore/internal/util/connerr"
)

// goDriverArg turns the test binary into the driver of the Go client, which saves linking another program.
const goDriverArg = "go-driver"

type goCall struct {
	ID                        int
	Op, Policy, Key           string
	Cost, Commit              *int64
	Receipt                   *string
	Also, With                []api.Budget
	Priority, Fail            bool
	Plan, Then, Action, Grant string
	Kind                      string
	Limits                    []map[string]any
	Amount                    int64
	Peer                      string
	ForwardedFor              string `json:"forwarded_for"`
	OnExpiry                  string `json:"on_expiry"`
	TTLMS                     int    `json:"ttl_ms"`
	HoldMS                    int    `json:"hold_ms"`
	MaxWaitMS                 int    `json:"max_wait_ms"`
	DurationMS                int    `json:"duration_ms"`
}

func millis(n int) time.Duration { return time.Duration(n) * time.Millisecond }

func runGoDriver() error {
	input := json.NewDecoder(os.Stdin)
	var cfg config
	if err := input.Decode(&cfg); err != nil {
		return err
	}
	c, err := newGoClient(cfg)
	if err != nil {
		return err
	}
	var calls sync.WaitGroup
	var callers []context.CancelFunc
	for input.More() {
		var call goCall
		err := input.Decode(&call)
		if errors.As(err, new(*json.UnmarshalTypeError)) { // in Go, the compiler rejects such a call
			call.report(answer{}, client.ErrInvalidRequest)
			continue
		}
		if err != nil {
			return err
		}
		if call.Op == "leave" {
			for _, leave := range callers {
				leave()
			}
		}
		ctx, leave := context.WithCancel(context.Background())
		callers = append(callers, leave)
		calls.Go(func() { call.report(call.run(ctx, c)) })
	}
	calls.Wait()
	return c.Close()
}

func newGoClient(cfg config) (*client.Client, error) {
	opts := []client.Option{client.WithToken(cfg.Token), client.WithTimeout(millis(cfg.TimeoutMS))}
	if cfg.IsIndirect {
		opts = append(opts, client.WithOnlyEndpoints())
	}
	if cfg.OnUnavailable == "open" {
		opts = append(opts, client.WithUnavailable(client.Open))
	}
	if cfg.CAFile != "" {
		pem, err := os.ReadFile(cfg.CAFile)
		if err != nil {
			return nil, err
		}
		roots := x509.NewCertPool()
		roots.AppendCertsFromPEM(pem)
		opts = append(opts, client.WithTLS(&tls.Config{RootCAs: roots}))
	}
	return client.New(cfg.Endpoints, opts...)
}

func (call goCall) report(a answer, err error) {
	switch {
	case errors.Is(err, context.Canceled):
		a = answer{Result: "left"}
	case errors.Is(err, client.ErrOutcomeUnknown):
		a = answer{Result: "unknown", Code: codeOf(err), Message: err.Error()}
	case err != nil:
		a = answer{Result: "not_applied", Code: codeOf(err), Message: err.Error()}
	}
	a.ID, a.Result = call.ID, cmp.Or(a.Result, "ok")
	_ = json.NewEncoder(os.Stdout).Encode(a) // the test notices a missing answer
}

// codeOf returns the SDKs' name for an error.
func codeOf(err error) string {
	var problem *api.Problem
	switch {
	case errors.Is(err, client.ErrClosed):
		return "closed"
	case errors.As(err, new(*connerr.TLSError)): // then the middleware doesn't fail open either
		return "tls"
	case errors.As(err, &problem):
		return string(problem.Code)
	case errors.Is(err, client.ErrInvalidRequest):
		return string(api.InvalidRequest)
	case errors.Is(err, client.ErrUnavailable), errors.Is(err, client.ErrOutcomeUnknown):
		return "unavailable"
	}
	return err.Error()
}

func described(s client.State) answer {
	a := answer{Remaining: int(s.Remaining), Source: s.Source, details: details{Credits: int(s.Credits)}}
	for i := range min(len(s.Budgets), len(a.Budgets)) {
		a.Key, a.Budgets[i] = s.Key, int(s.Budgets[i].Remaining)
	}
	return a
}

func decided(d client.Decision) answer {
	a := described(d.State)
	a.Result, a.Receipt = "denied", d.Receipt
	if d.Allowed {
		a.Result = "allowed"
	}
	return a
}

func (call goCall) cost() int64 { return *cmp.Or(call.Cost, new(int64(1))) }

func (call goCall) options() (opts []client.TakeOption) {
	for _, b := range call.Also {
		opts = append(opts, client.Also(b.Policy, b.Key))
	}
	if call.Priority {
		opts = append(opts, client.Priority())
	}
	if call.Receipt != nil {
		opts = append(opts, client.Receipt(*call.Receipt))
	}
	if call.TTLMS != 0 {
		opts = append(opts, client.TTL(millis(call.TTLMS)))
	}
	if call.MaxWaitMS != 0 {
		opts = append(opts, client.MaxWait(millis(call.MaxWaitMS)))
	}
	if call.OnExpiry == "cancel" {
		opts = append(opts, client.CancelOnExpiry())
	}
	return opts
}

func (call goCall) run(ctx context.Context, c *client.Client) (answer, error) {
	policy, key, opts := call.Policy, call.Key, call.options()
	switch call.Op {
	case "take":
		if call.MaxWaitMS == 0 {
			d, err := c.Take(ctx, policy, key, call.cost(), opts...)
			return decided(d), err
		}
		d, err := c.TakeAndWait(ctx, policy, key, call.cost(), millis(call.MaxWaitMS), opts...)
		return decided(d), err
	case "atomic":
		return call.takeAtomically(ctx, c)
	case "peek":
		s, err := c.Peek(ctx, policy, key, opts...)
		return described(s), err
	case "refund":
		if call.Cost == nil && call.Receipt != nil {
			r, err := c.RefundReceipt(ctx, policy, key, *call.Receipt, opts...)
			return described(r.State), err
		}
		r, err := c.RefundN(ctx, policy, key, call.cost(), opts...)
		return described(r.State), err
	case "reserve":
		return call.reserve(ctx, c)
	case "permit":
		return call.acquire(ctx, c)
	case "pause":
		return answer{}, c.Pause(ctx, policy, key, millis(call.DurationMS))
	case "set_plan", "set_override", "remove_override", "ban", "lift_ban":
		o, err := call.edit(ctx, c)
		var replaced []string
		for _, each := range o.Replaced {
			replaced = append(replaced, cmp.Or(each.Plan, each.Action, each.Kind))
		}
		return answer{details: details{Plan: o.Plan, Replaced: strings.Join(replaced, ",")}}, err
	case "add_credits":
		r, err := c.AddCredits(ctx, api.CreditRequest{Policy: policy, Key: key, ID: call.Grant, Amount: call.Amount})
		return described(client.State{Credits: r.Balance}), err
	case "void_credits":
		r, err := c.VoidCredits(ctx, policy, key, call.Grant)
		return described(client.State{Credits: r.Balance}), err
	case "credits":
		r, err := c.Credits(ctx, policy, key)
		return described(client.State{Credits: r.Balance}), err
	case "visit":
		return call.visit(c), nil
	case "leave":
		return answer{}, nil
	case "close":
		return answer{}, c.Close()
	}
	panic("unknown op " + call.Op)
}

// visit passes a mock request through the middleware.
func (call goCall) visit(c *client.Client) answer {
	r, w := httptest.NewRequest("GET", "/", nil), httptest.NewRecorder()
	r.RemoteAddr = net.JoinHostPort(call.Peer, "80")
	r.Header.Set("X-Forwarded-For", call.ForwardedFor)
	limit := rlhttp.New(c, call.Policy, rlhttp.OnError(func(*http.Request, error) {}))
	limit(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {})).ServeHTTP(w, r)
	return answer{Result: strconv.Itoa(w.Code)}
}

func (call goCall) takeAtomically(ctx context.Context, c *client.Client) (answer, error) {
	takes := []client.Request{{Policy: call.Policy, Key: call.Key, Cost: call.cost()}}
	for _, b := range call.With {
		takes = append(takes, client.Request{Policy: b.Policy, Key: b.Key, Cost: call.cost()})
	}
	results, err := c.TakeBatch(ctx, takes, client.Atomic())
	if err != nil {
		return answer{}, err
	}
	return decided(results[0].Decision), results[0].Err
}

func (call goCall) reserve(ctx context.Context, c *client.Client) (answer, error) {
	r, err := c.Reserve(ctx, call.Policy, call.Key, call.cost(), call.options()...)
	if err != nil || !r.Allowed {
		return decided(cmp.Or(r, new(client.Reservation)).Decision), err
	}
	if err := call.workWith(ctx, r); err != nil || call.Fail {
		_, cancelErr := r.Cancel(context.WithoutCancel(ctx))
		return answer{Result: "failed"}, cmp.Or(err, cancelErr)
	}
	_, err = r.Commit(ctx, *cmp.Or(call.Commit, new(call.cost())))
	return decided(r.Decision), err
}

// workWith holds a reservation, which a Go program must renew itself.
func (call goCall) workWith(ctx context.Context, r *client.Reservation) error {
	ttl, end := millis(cmp.Or(call.TTLMS, api.DefaultTTL)), time.Now().Add(millis(call.HoldMS))
	for time.Until(end) > ttl/3 {
		if err := cmp.Or(backoff.Sleep(ctx, ttl/3), r.Renew(ctx, ttl)); err != nil {
			return err
		}
	}
	return backoff.Sleep(ctx, time.Until(end))
}

func (call goCall) acquire(ctx context.Context, c *client.Client) (answer, error) {
	p, err := c.Acquire(ctx, call.Policy, call.Key, call.options()...)
	if err != nil || !p.Allowed {
		return decided(cmp.Or(p, new(client.Permit)).Decision), err
	}
	held, stop := p.KeepAlive(ctx)
	defer stop()
	err = backoff.Sleep(held, millis(call.HoldMS))
	return decided(p.Decision), cmp.Or(err, p.Release(context.WithoutCancel(ctx)))
}

func (call goCall) edit(ctx context.Context, c *client.Client) (api.Override, error) {
	var opts []client.PolicyOption
	if call.TTLMS != 0 {
		opts = append(opts, client.ExpiresIn(millis(call.TTLMS)))
	}
	if call.Then != "" {
		opts = append(opts, client.Then(call.Then))
	}
	_, isPattern := api.CutPattern(call.Key)
	switch {
	case call.Op == "ban":
		return c.Ban(ctx, call.Policy, call.Key, opts...)
	case call.Op == "lift_ban":
		return api.Override{}, c.LiftBan(ctx, call.Policy, call.Key)
	case call.Op == "remove_override":
		return api.Override{}, call.remove(ctx, c)
	case call.Op == "set_plan" && isPattern: // only SetPlan rejects it, but only PutOverride says what it has replaced
		return api.Override{}, c.SetPlan(ctx, call.Policy, call.Key, call.Plan, 0, opts...)
	}
	o := api.Override{Key: call.Key, Plan: call.Plan, Action: call.Action, LimitFields: call.Limits}
	return c.PutOverride(ctx, call.Policy, o, opts...)
}

func (call goCall) remove(ctx context.Context, c *client.Client) error {
	var opts []client.PolicyOption
	if call.Kind != "" {
		opts = append(opts, client.Kind(call.Kind))
	}
	if call.Action != "" {
		opts = append(opts, client.Action(call.Action))
	}
	return c.DeleteOverride(ctx, call.Policy, call.Key, opts...)
}
