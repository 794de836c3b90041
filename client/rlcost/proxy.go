package rlcost

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httputil"
	"net/url"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/internal/middleware"
	"github.com/rlstore/rlstore/internal/wire"
)

// Denied is the error for a request that exceeds a limit.
type Denied struct {
	client.LimitState                     // the limit with the longest wait
	Limits            []client.LimitState // all limits of the budget that denied the request
	Budget            client.Budget       // the budget that denied the request; set only with [Charge.Also]
}

// Error implements error.
func (d *Denied) Error() string {
	wait := wire.SpanOf(d.RetryAfter).Plus(wire.SpanOf(time.Second - 1)).Duration().Truncate(time.Second)
	for _, l := range d.Limits {
		switch l.Name {
		case api.BlockLimit:
			return fmt.Sprintf("this caller is blocked because it has exceeded a limit; try again in %v", wait)
		case api.PauseLimit:
			return fmt.Sprintf("this caller is paused; try again in %v", wait)
		case api.DenyLimit:
			return "all requests of this caller are denied"
		}
	}
	limit := fmt.Sprintf("%q", d.Name)
	if d.Budget.Policy != "" {
		limit += fmt.Sprintf(" of %q", d.Budget.Policy)
	}
	return fmt.Sprintf("this request would exceed the limit %s; send a smaller one, or try again in %v", limit, wait)
}

func newDenied(s client.State) *Denied {
	d := &Denied{Limits: middleware.Limits(&s)}
	if s.Budgets != nil {
		d.Budget = client.Budget{Policy: s.Policy, Key: s.Key}
	}
	for _, l := range d.Limits {
		if l.Window == 0 && l.Limit > 0 { // a permit is usually free long before its reservation would expire
			l.RetryAfter = min(l.RetryAfter, time.Second)
		}
		if l.RetryAfter > d.RetryAfter {
			d.LimitState = l
		}
	}
	return d
}

// priceError is an error returned by [Transport.Price].
type priceError struct{ error }

func (e priceError) Unwrap() error { return e.error }

// Handler returns an [http.Handler] that passes requests to upstream and charges them. It responds with 429 after
// a denial, 400 if Price rejects the request or no limit can ever allow it, 503 if the cluster is unavailable, and 502
// after any other error. Replace its ErrorHandler to send other responses.
func (t *Transport) Handler(upstream *url.URL) *httputil.ReverseProxy {
	return &httputil.ReverseProxy{
		Transport:    t,
		Rewrite:      func(r *httputil.ProxyRequest) { r.SetURL(upstream) },
		ErrorHandler: t.respondError,
	}
}

func (t *Transport) respondError(w http.ResponseWriter, r *http.Request, err error) {
	switch d, isDenied := errors.AsType[*Denied](err); {
	case isDenied:
		w.Header().Set("Retry-After", middleware.Seconds(d.RetryAfter))
		http.Error(w, d.Error(), http.StatusTooManyRequests)
		return
	case errors.Is(err, client.ErrCostExceedsBurst):
		http.Error(w, "the request costs more than a limit can ever allow", http.StatusBadRequest)
		return
	case middleware.IsUnanswered(err):
		w.Header().Set("Retry-After", "1")
		http.Error(w, "rate limiting is unavailable; retry later", http.StatusServiceUnavailable)
	case errors.As(err, new(priceError)): // its text may not be meant for the caller
		http.Error(w, "the request was rejected", http.StatusBadRequest)
		return
	default:
		w.WriteHeader(http.StatusBadGateway)
	}
	if r.Context().Err() == nil {
		cmp.Or(t.Log, slog.Default()).Error("could not forward a request", "error", err)
	}
}
