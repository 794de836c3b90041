package rlhttp

import (
	"errors"
	"fmt"
	"net/http"
	"reflect"

	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/client/internal/middleware"
)

var errNoKey = errors.New("the request has no key")

// decide reports whether a request may pass, and returns its charge if it has one. Otherwise, it answers the request.
func (c *config) decide(w http.ResponseWriter, r *http.Request) (_ *middleware.Charge, passes bool) {
	ctx, own := r.Context(), exchangeOf(w, r)
	if earlier := middleware.From(ctx); earlier != nil && !own.continues(earlier.Exchange) {
		ctx = (*middleware.Charge)(nil).In(ctx)
	}
	defer func() {
		if !passes { // also after a panic in one of the application's functions
			middleware.From(ctx).Abort(ctx)
		}
	}()
	take, err := c.takeFor(r)
	if err == nil && take.Cost <= 0 {
		return nil, true
	}
	var charge *middleware.Charge
	if err == nil {
		charge, err = take.Decide(ctx)
	}
	if c.failOpen && middleware.MayFailOpen(err) {
		return nil, true
	}
	if err != nil {
		middleware.From(ctx).Abort(ctx)
		respondFailed(w, r, &take, err)
		return nil, false
	}
	charge.Exchange = own
	d := &charge.Decision
	earlier := charge.Describe(c.headers.styleOf(ctx, c.taker, take.Policy, d))
	charge.Report.SetIn(w.Header(), earlier)
	if d.Allowed {
		return charge, true
	}
	charge.Abort(ctx)
	w.Header().Set("Retry-After", middleware.Seconds(d.RetryAfter))
	if c.onDenied != nil {
		c.onDenied(w, r, *d)
	} else {
		respondDenied(w, r, charge.Report.Limits.Violated())
	}
	return nil, false
}

// exchange identifies a request and its response by the addresses of their headers.
type exchange struct{ request, response uintptr }

func exchangeOf(w http.ResponseWriter, r *http.Request) exchange {
	return exchange{reflect.ValueOf(r.Header).Pointer(), reflect.ValueOf(w.Header()).Pointer()}
}

// continues reports whether an earlier charge is for the same request. Middleware may copy the request or buffer the
// response. If both are new, a handler has made a request of its own, as for a batch. Its denial must not refund the batch.
func (e exchange) continues(earlier any) bool {
	before, ok := earlier.(exchange)
	return ok && (e.request == before.request || e.response == before.response)
}

// takeFor asks the application's functions what to charge. A free request has no cost.
func (c *config) takeFor(r *http.Request) (take middleware.Request, _ error) {
	if c.skip(r) {
		return take, nil
	}
	if take.Cost = c.cost(r); take.Cost <= 0 {
		return take, nil
	}
	if take.Key = c.key(r); take.Key == "" {
		take.Key, take.Options = c.anonymous(r), []client.TakeOption{client.Anonymous()}
	}
	if take.Key == "" {
		return take, errNoKey
	}
	if c.options != nil {
		take.Options = append(take.Options, c.options(r)...)
	}
	take.Taker, take.Policy = c.taker, c.policy(r)
	take.WantsPermit, take.Refundable = c.permit, c.refundIf != nil
	take.OnError = func(err error) {
		if errors.Is(err, client.ErrPermitRequired) {
			err = fmt.Errorf("%w; give the middleware the option rlhttp.WithPermit", err)
		}
		c.onError(r, err)
	}
	return take, nil
}

// serve runs the rest of an allowed request, and settles its charge.
func (c *config) serve(next http.Handler, w http.ResponseWriter, r *http.Request, charge *middleware.Charge) {
	ctx := r.Context()
	defer charge.Release(ctx)
	inner := r.WithContext(charge.In(ctx))
	defer func() {
		if hasChanged(r, inner) {
			*r = *inner.WithContext(ctx)
		}
	}()
	if c.refundIf == nil {
		next.ServeHTTP(w, inner)
		return
	}
	recorder := &statusRecorder{ResponseWriter: w, request: r}
	fallback := http.StatusInternalServerError // unless the handler returns
	defer func() {
		if status, counts := recorder.outcome(fallback); counts && c.refundIf(inner, status) {
			charge.Refund(ctx)
		}
	}()
	next.ServeHTTP(recorder, inner)
	fallback = http.StatusOK
}

// hasChanged reports whether inner handlers have written to their copy of a request what outer code reads from the original:
// metrics the route, logs the form and the address, and the server the uploads that it must delete.
func hasChanged(r, inner *http.Request) bool {
	hasParsed := len(inner.Form) != len(r.Form) || inner.MultipartForm != r.MultipartForm
	return hasParsed || inner.Pattern != r.Pattern || inner.RemoteAddr != r.RemoteAddr
}
