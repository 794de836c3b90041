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

	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/client/internal/middleware"
)

// Denied is the error for a request that exceeds a limit.
type Denied struct {
	client.LimitState                     // the limit with the longest wait
	Limits            []client.LimitState // all of them
}

// Error implements error.
func (d *Denied) Error() string {
	return fmt.Sprintf("this request would exceed the limit %q; send a smaller one, or try again in %v",
		d.Name, (d.RetryAfter + time.Second - 1).Truncate(time.Second))
}

func newDenied(s client.State) *Denied {
	d := &Denied{Limits: middleware.Limits(&s)}
	for _, l := range d.Limits {
		if l.Window == 0 { // a slot is usually free long before its reservation would expire
			l.RetryAfter = min(l.RetryAfter, time.Second)
		}
		if l.RetryAfter > d.RetryAfter {
			d.LimitState = l
		}
	}
	return d
}

// Handler returns an [http.Handler] that passes requests to upstream and charges them. It answers denials with
// 429. Replace its ErrorHandler to send other responses.
func (t *Transport) Handler(upstream *url.URL) *httputil.ReverseProxy {
	return &httputil.ReverseProxy{
		Transport: t,
		Rewrite:   func(r *httputil.ProxyRequest) { r.SetURL(upstream) },
		ErrorHandler: func(w http.ResponseWriter, r *http.Request, err error) {
			if d, ok := errors.AsType[*Denied](err); ok {
				w.Header().Set("Retry-After", middleware.Seconds(d.RetryAfter))
				http.Error(w, d.Error(), http.StatusTooManyRequests)
			} else if errors.Is(err, client.ErrCostExceedsBurst) {
				http.Error(w, "the request costs more than a limit can ever allow", http.StatusBadRequest)
			} else {
				if r.Context().Err() == nil {
					cmp.Or(t.Log, slog.Default()).Error("could not forward a request", "error", err)
				}
				w.WriteHeader(http.StatusBadGateway)
			}
		},
	}
}
