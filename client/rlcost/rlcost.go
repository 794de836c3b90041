// Package rlcost enforces budgets for HTTP APIs whose cost is known only after the response, such as language
// models. It reserves an estimate, passes the request on, reads the real cost from the response, and settles.
//
//   - If the request never reaches the upstream, or the status is not 2xx, nothing is charged.
//   - If the caller disconnects, the response is read for up to 30 more seconds to determine the cost.
//   - If the cost stays unknown, the estimate is charged. That also happens if this process dies.
//   - If the reservation times out, the request fails, and the client cancels a late grant in the background. The
//     estimate stays charged if the reservation expires first, after 30 seconds, or if the client is closed.
//
// examples/llm-gateway is a complete program.
package rlcost

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptrace"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rlstore/rlstore/client"
)

const (
	linger = 30 * time.Second // how long to keep reading a response after the caller has hung up
	ttl    = 30 * time.Second // lifetime of a reservation, which is renewed while its request runs
)

// Costs maps limit names to costs.
type Costs = map[string]int64

// Charge says who pays for a request, and how much.
type Charge struct {
	Policy, Key string
	// Estimate is the cost to reserve for each limit. It must name at least one limit, and the others are charged 1.
	Estimate Costs
	// Relay copies the body of a successful response to w, and returns the real costs, or nil if they are unknown.
	// It may change what it copies. Writes to w never fail. A panic counts as an error with unknown costs.
	Relay func(w io.Writer, resp *http.Response) (Costs, error)

	Also     []client.Budget // additional budgets to charge; see [client.Also]
	Priority bool            // see [client.Priority]
}

// Transport is an [http.RoundTripper] that charges each request. If a budget is used up, it returns a [*Denied].
type Transport struct {
	Client *client.Client
	// Price returns the [Charge] for a request, or an error to reject it. It receives a copy of the request, which it
	// may modify.
	Price func(*http.Request) (Charge, error)
	Base  http.RoundTripper // default: http.DefaultTransport
	Log   *slog.Logger      // for settlements that fail; default: slog.Default()

	unsettled sync.WaitGroup
}

// Wait returns once all requests are settled. Call it before closing the client.
func (t *Transport) Wait() { t.unsettled.Wait() }

// RoundTrip implements [http.RoundTripper].
func (t *Transport) RoundTrip(r *http.Request) (*http.Response, error) {
	out := r.Clone(r.Context())
	out.Header.Del("Accept-Encoding") // so that Base decompresses the body for Relay
	out.Header.Del("Upgrade")
	charge, reservation, err := t.reserve(out)
	if err != nil {
		if out.Body != nil {
			out.Body.Close()
		}
		return nil, err
	}
	x := &exchange{Transport: t, Charge: charge, reservation: reservation, result: make(chan result)}
	x.caller, x.hangUp = context.WithCancel(r.Context())
	t.unsettled.Go(func() { x.run(out) })
	select {
	case res := <-x.result:
		return res.resp, res.err
	case <-r.Context().Done():
		return nil, r.Context().Err()
	}
}

func (t *Transport) reserve(r *http.Request) (c Charge, reservation *client.Reservation, err error) {
	if c, err = t.Price(r); err != nil {
		return c, nil, priceError{err}
	}
	if len(c.Estimate) == 0 || c.Relay == nil {
		return c, nil, errors.New("rlcost: a Charge needs Estimate and Relay")
	}
	// If the caller could interrupt this, we might never learn of a reservation.
	ctx := context.WithoutCancel(r.Context())
	opts := []client.TakeOption{client.Costs(c.Estimate), client.TTL(ttl)}
	for _, b := range c.Also {
		opts = append(opts, client.Also(b.Policy, b.Key))
	}
	if c.Priority {
		opts = append(opts, client.Priority())
	}
	reservation, err = t.Client.Reserve(ctx, c.Policy, c.Key, 1, opts...)
	if err == nil && !reservation.Allowed {
		err = newDenied(reservation.State)
	}
	return c, reservation, err
}

// exchange is a request with a reservation. It can outlive its caller.
type exchange struct {
	*Transport
	Charge
	reservation *client.Reservation
	result      chan result
	caller      context.Context // ends when nobody wants the response any more
	hangUp      context.CancelFunc
}

// result is the result of RoundTrip.
type result struct {
	resp *http.Response
	err  error
}

// run forwards the request, and settles its reservation.
func (x *exchange) run(r *http.Request) {
	defer x.hangUp()
	detached := context.WithoutCancel(r.Context())
	upstream, stop := context.WithCancel(detached)
	go x.watch(upstream, stop)
	costs := x.forward(r.WithContext(upstream))
	stop()

	ctx, cancel := context.WithTimeout(detached, ttl)
	defer cancel()
	var err error
	if costs == nil {
		_, err = x.reservation.Cancel(ctx)
	} else {
		_, err = x.reservation.CommitCosts(ctx, costs)
	}
	if err != nil {
		cmp.Or(x.Log, slog.Default()).Error("could not settle a reservation; its estimate may stay charged",
			"policy", x.Policy, "key", x.Key, "error", err)
	}
}

// watch renews the reservation until ctx ends. It calls stop if the caller has been gone for too long.
func (x *exchange) watch(ctx context.Context, stop func()) {
	renew := time.Tick(ttl / 3)
	gone := x.caller.Done()
	for {
		select {
		case <-ctx.Done():
			return
		case <-renew:
			_ = x.reservation.Renew(ctx, ttl) // if it fails, the next tick still comes before the reservation expires
		case <-gone:
			gone = nil
			defer time.AfterFunc(linger, stop).Stop()
		}
	}
}

// forward sends the request upstream and relays the response. It returns the costs to charge, or nil if there
// are none.
func (x *exchange) forward(r *http.Request) Costs {
	if x.caller.Err() != nil {
		if r.Body != nil {
			r.Body.Close()
		}
		return nil
	}
	var unsent atomic.Bool // the transport asked for a connection, but got none
	trace := &httptrace.ClientTrace{
		GetConn: func(string) { unsent.Store(true) },
		GotConn: func(httptrace.GotConnInfo) { unsent.Store(false) },
	}
	base := x.Base
	if base == nil {
		base = http.DefaultTransport
	}
	resp, err := base.RoundTrip(r.WithContext(httptrace.WithClientTrace(r.Context(), trace)))
	if err != nil {
		x.respond(result{err: err})
		if unsent.Load() {
			return nil
		}
		return x.Estimate
	}
	defer resp.Body.Close()
	reader, writer := io.Pipe()
	defer context.AfterFunc(x.caller, func() { writer.CloseWithError(x.caller.Err()) })()
	relayed := *resp
	relayed.Body, relayed.Header, relayed.ContentLength = callerBody{reader, x.hangUp}, resp.Header.Clone(), -1
	relayed.Header.Del("Content-Length")
	x.respond(result{resp: &relayed})
	if resp.StatusCode/100 != 2 {
		_, err := io.Copy(writer, resp.Body)
		writer.CloseWithError(err)
		return nil
	}
	costs, err := x.relay(writer, resp)
	writer.CloseWithError(err)
	if len(costs) == 0 {
		return x.Estimate
	}
	return costs
}

// relay calls Relay and turns a panic into an error, because net/http does not guard this goroutine.
func (x *exchange) relay(w io.Writer, resp *http.Response) (_ Costs, err error) {
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("rlcost: Relay panicked: %v", p)
		}
	}()
	return x.Relay(ignoreErrorsWriter{w}, resp)
}

// respond hands the result to RoundTrip, unless the caller has left.
func (x *exchange) respond(res result) {
	select {
	case x.result <- res:
	case <-x.caller.Done():
	}
}

// callerBody is the response body that the caller reads. Closing it counts as hanging up.
type callerBody struct {
	io.Reader
	hangUp func()
}

func (b callerBody) Close() error { b.hangUp(); return nil }

// ignoreErrorsWriter never fails, so that Relay still finds the cost after the caller has hung up.
type ignoreErrorsWriter struct{ io.Writer }

func (w ignoreErrorsWriter) Write(b []byte) (int, error) {
	_, _ = w.Writer.Write(b)
	return len(b), nil
}
