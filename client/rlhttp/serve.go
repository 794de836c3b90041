package rlhttp

import (
	"errors"
	"fmt"
	"net/http"
	"strings"

	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/internal/middleware"
	"github.com/rlstore/rlstore/internal/util/limitheader"
)

var errNoKey = errors.New("the request has no key")

// decide reports whether a request may pass, and returns its charge if it has one. Otherwise, it answers the request.
func (c *config) decide(w http.ResponseWriter, r *http.Request) (_ *middleware.Charge, passes bool) {
	ctx := c.earlierCharge(w, r).In(r.Context())
	defer func() {
		if !passes { // also after a panic in one of the application's functions
			middleware.From(ctx).Abort(ctx)
		}
	}()
	take, err := c.takeFor(r)
	if err == nil && take.Cost == 0 {
		return nil, true
	}
	var charge *middleware.Charge
	if err == nil {
		charge, err = take.Decide(ctx)
	}
	if take.PassesDespite(err) {
		return nil, true
	}
	if err != nil {
		middleware.From(ctx).Abort(ctx)
		respondFailed(w, r, &take, err)
		return nil, false
	}
	d := &charge.Decision
	earlier := charge.Describe(func(budget int) limitheader.Style {
		return c.headers.styleOf(ctx, c.taker, take.Policy, d, budget)
	})
	charge.Report.SetIn(w.Header(), earlier)
	if d.Allowed {
		return charge, true
	}
	charge.Abort(ctx)
	w.Header().Set("Retry-After", middleware.RetryAfter(d))
	if c.onDenied != nil {
		c.onDenied(w, r, *d)
	} else {
		respondDenied(w, r, charge.Report.Violated)
	}
	return nil, false
}

// takeFor asks the application's functions what to charge. A free request has no cost.
func (c *config) takeFor(r *http.Request) (take middleware.Request, _ error) {
	if c.skip(r) {
		return take, nil
	}
	if take.Cost = c.cost(r); take.Cost == 0 {
		return take, nil
	}
	keyFunc := c.key
	if take.Key = keyFunc(r); take.Key == "" {
		keyFunc = c.anonymous
		take.Key = keyFunc(r)
		take.Options = []client.TakeOption{client.Anonymous()}
		take.Fallbacks = &c.fallbacks
	}
	if take.Key == "" {
		return take, errNoKey
	}
	if err := c.checkKey(r, keyFunc); err != nil {
		c.onError(r, err)
		return take, err
	}
	if c.options != nil {
		take.Options = append(take.Options, c.options(r)...)
	}
	take.Taker, take.Policy, take.Outage = c.taker, c.policy(r), &c.outage
	take.WantsPermit = c.permit
	take.Refundable = c.mayRefund()
	take.FailsOpen = c.failOpen
	take.OnError = func(err error) {
		if errors.Is(err, client.ErrPermitRequired) {
			err = fmt.Errorf("%w; give the middleware the option rlhttp.WithPermit", err)
		}
		c.onError(r, err)
	}
	return take, nil
}

// checkKey returns an error if the key that f has found for r must not be used.
func (c *config) checkKey(r *http.Request, f KeyFunc) error {
	switch {
	case returnsSecret(f):
		return errRawSecret
	case c.hasDefaultKey && middleware.IsInternalProxy(r.RemoteAddr, r.Header["X-Forwarded-For"]):
		return errUntrustedProxy
	}
	return nil
}

func (c *config) mayRefund() bool { return c.refundIf != nil || c.refundOnSuccess }

// serve runs the rest of an allowed request, and settles its charge.
func (c *config) serve(next http.Handler, w http.ResponseWriter, r *http.Request, charge *middleware.Charge) {
	defer c.listCharge(w.Header(), r, charge)()
	defer c.listCharge(r.Header, r, charge)()
	if strings.HasPrefix(r.Header.Get("Content-Type"), "application/grpc") {
		next = withChargeInContext(next, charge)
	}
	if !c.mayRefund() && !charge.HasPermit() {
		next.ServeHTTP(w, r)
		return
	}
	ctx, refund := r.Context(), false
	success := c.newSuccess(r)
	defer func() { charge.Settle(ctx, refund || success.isMarked()) }()
	hasPanicked := true // unless the handler returns
	if c.refundIf != nil {
		recorder := &statusRecorder{ResponseWriter: w, ctx: ctx, ignoresTimeout: hasSendersDeadline(r)}
		w = recorder
		defer func() {
			status, counts := recorder.outcome(hasPanicked, func(lateStatus int) {
				if c.refundIf(r, lateStatus) {
					charge.Refund(ctx)
				}
			})
			refund = counts && c.refundIf(r, status)
		}()
	}
	success.serve(next, w, r)
	hasPanicked = false
}

// withChargeInContext is for rlgrpc, which sees only the context. That needs a copy of the request. Others may be
// reading the original, so the copy is written back only if a handler has changed what logs and metrics need.
func withChargeInContext(next http.Handler, charge *middleware.Charge) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		ctx := charge.In(r.Context())
		inner := r.WithContext(ctx)
		defer func() {
			if inner.Pattern != r.Pattern || inner.RemoteAddr != r.RemoteAddr || inner.Context() != ctx {
				*r = *inner
			}
		}()
		next.ServeHTTP(w, inner)
	}
}
