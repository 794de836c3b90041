// Package rlhttp limits the requests of an HTTP server.
//
//	limit := rlhttp.New(c, "api", rlhttp.WithKey(rlhttp.Hashed(rlhttp.ByHeader("X-Api-Key"))))
//	http.ListenAndServe(addr, limit(mux))
//
// Each request takes one token. If there is none, the request gets status 429 with Retry-After
// and a problem document, and does not reach the handler. Allowed and denied requests get the headers
// RateLimit and RateLimit-Policy of draft-ietf-httpapi-ratelimit-headers-11 and -12. If the policy has
// "headers: [x-ratelimit]", they also get X-RateLimit-Limit, X-RateLimit-Remaining and X-RateLimit-Reset.
//
// Several middlewares on the same request are coordinated. They decide in the order in which they run, and the headers
// list the limits of all of them. If one denies the request or fails, it first refunds the earlier permits, as well as
// the earlier takes that have a receipt, [RefundIf] or [RefundOnSuccess]. Other takes stay charged. For example, if a
// per-address limit passes a request and a per-account limit denies it, the attempt still counts against the address.
// The same refunds are made if the caller disconnects before the handler starts.
//
// The package imports only the standard library and other packages of rlstore.
package rlhttp

import (
	"context"
	"net/http"

	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/internal/middleware"
)

// Taker is the part of [client.Client] that the middleware requires. If you wrap a client, also implement
// [client.Client.Explain], [client.Client.Refund] and [client.Client.Acquire]. The middleware uses Explain to check
// whether a policy enables the X-RateLimit headers or would bill an anonymous address, Refund for refunds, and Acquire
// for [WithPermit].
//
// If Refund returns or wraps the client's error for an outage, it is retried in the background, without the request's
// context or its values. A panic in a retry is logged and ends the retries.
type Taker interface {
	Take(ctx context.Context, policy, key string, cost int64, opts ...client.TakeOption) (client.Decision, error)
}

// KeyFunc returns the key to charge for a request, or "" if the request has none.
type KeyFunc func(r *http.Request) string

// config is set by options.
type config struct {
	taker     Taker
	policy    func(*http.Request) string
	key       KeyFunc
	anonymous KeyFunc
	cost      func(*http.Request) int64
	skip      func(*http.Request) bool
	options   func(*http.Request) []client.TakeOption // can be nil
	failOpen  bool
	onError   func(*http.Request, error)
	onDenied  func(http.ResponseWriter, *http.Request, client.Decision) // can be nil
	refundIf  func(*http.Request, int) bool                             // can be nil
	permit    bool

	refundOnSuccess bool

	hasDefaultKey bool

	headers   headerCache
	outage    middleware.Outage
	fallbacks middleware.Fallbacks
}

// Option configures the middleware.
type Option func(*config)

// WithKey sets the key to charge for a request. Requests without a key get status 400, unless you use [WithAnonymous].
//
// The default is the peer's address. All users of a proxy would share that key, so a request fails with status 500 if a
// private or loopback peer sends X-Forwarded-For. Pass [ByIP] with your proxies' networks, or with none to ignore the
// header.
func WithKey(f KeyFunc) Option { return func(c *config) { c.key = f } }

// WithAnonymous sets the key for requests that have none from [WithKey], for example their address. Their
// takes are anonymous, so the policy can have separate limits for them. The function for WithKey must return
// "" if an API key is not valid. Otherwise, callers could invent keys to avoid these limits.
//
// A policy with keep and without an anonymous section would bill the address, so such requests get status 400.
func WithAnonymous(f KeyFunc) Option { return func(c *config) { c.anonymous = f } }

// WithCost sets how many tokens a request costs. The default is 1. Requests that cost 0 pass without a take. A
// negative cost, such as the ContentLength of a chunked upload, gets status 400.
func WithCost(f func(*http.Request) int64) Option { return func(c *config) { c.cost = f } }

// WithPolicy chooses a policy for each request. It replaces the policy given to [New].
func WithPolicy(f func(*http.Request) string) Option { return func(c *config) { c.policy = f } }

// WithOptions adds options to the take of each request, such as [client.Also] and [client.Priority]. With several
// budgets, the headers describe the tightest one.
func WithOptions(f func(*http.Request) []client.TakeOption) Option {
	return func(c *config) { c.options = f }
}

// WithSkip lets some requests pass without a take, for example health checks.
func WithSkip(f func(*http.Request) bool) Option { return func(c *config) { c.skip = f } }

// WithPermit limits the number of requests in flight, using a policy with a concurrency limit. Each request holds a
// permit until its handler returns, even if the caller disconnects. To set how long permits stay in use after the
// process dies, pass [client.TTL] in [WithOptions]. If a key has no concurrency limit, its requests are ordinary takes.
func WithPermit() Option { return func(c *config) { c.permit = true } }

// RefundOnSuccess makes a limit count only failures, such as wrong passwords. The take is refunded if the handler calls
// [MarkSuccess] before it returns, regardless of the status or of a later panic or disconnect. It is also refunded if a
// later limit rejects the request. As with [RefundIf], a refund never adds tokens to a later window. If a limit has
// both options, the take is refunded when either applies.
func RefundOnSuccess() Option { return func(c *config) { c.refundOnSuccess = true } }

// RefundIf refunds a request's take if f returns true for the handler's status, which is 500 after a panic. Use it to
// avoid charging for outcomes such as server errors. Nothing is refunded if the caller disconnects before the status is
// set, or to a limit that has since started a new window or would have refilled completely. For logins, use
// [RefundOnSuccess], because a status doesn't show whether a password was correct.
//
// If a handler writes nothing, its status counts as 200. An error can look the same behind a framework's own middleware
// wrapper, and it does in gRPC. In those cases, use the adapters in docs/go-frameworks.md, or write one with
// [StatusReporter].
//
// Behind a timeout middleware, f gets 504 if the handler writes nothing and the request's deadline has passed, and 503
// instead of a status below 400 if a write fails with [http.ErrHandlerTimeout]. Neither applies with a
// [StatusReporter], or if the sender has chosen a deadline with Grpc-Timeout or Connect-Timeout-Ms.
func RefundIf(f func(r *http.Request, status int) bool) Option {
	return func(c *config) { c.refundIf = f }
}

// FailOpen serves requests without a limit while the cluster is unavailable or the policy does not exist, for example
// because someone deleted it. By default, these requests fail with 503 and 500.
//
// A cost above the burst is a 400 even with FailOpen. Otherwise, the most expensive requests would
// have no limit. A request also fails if its context has ended (which its sender can cause), if the cluster rejects its
// take because this client has exceeded its share, or if the client can't verify the nodes' certificates.
func FailOpen() Option { return func(c *config) { c.failOpen = true } }

// OnError calls f for each request whose take, refund or permit failed, for example to count them. It ignores requests
// whose sender has disconnected. By default, one error every 10 seconds is logged with [log/slog]. f is also called
// once per outage to report that the client is failing open.
func OnError(f func(*http.Request, error)) Option { return func(c *config) { c.onError = f } }

// OnDenied sets the handler that responds to denied requests, instead of status 429 with a problem
// document. The headers RateLimit, RateLimit-Policy and Retry-After are already set. The first two keep that
// spelling in the map, so read them as w.Header()["RateLimit"], not with Get.
func OnDenied(f func(http.ResponseWriter, *http.Request, client.Decision)) Option {
	return func(c *config) { c.onDenied = f }
}

// New returns middleware that limits requests by a policy. policy is empty if [WithPolicy] chooses one
// for each request. New panics if there is neither.
//
// A request waits for the cluster until its context ends, but no longer than [client.WithTimeout].
// Choose a timeout that your callers can accept.
func New(t Taker, policy string, opts ...Option) func(http.Handler) http.Handler {
	var log middleware.ErrorLog
	c := config{
		taker:     t,
		anonymous: func(*http.Request) string { return "" },
		cost:      func(*http.Request) int64 { return 1 },
		skip:      func(*http.Request) bool { return false },
		onError:   func(_ *http.Request, err error) { log.Print(err) },
	}
	for _, o := range opts {
		o(&c)
	}
	if c.hasDefaultKey = c.key == nil; c.hasDefaultKey {
		c.key = ByIP()
	}
	if c.policy == nil {
		if policy == "" {
			panic("rlhttp: New needs the name of a policy, or WithPolicy")
		}
		c.policy = func(*http.Request) string { return policy }
	}
	if _, ok := t.(middleware.Refunder); c.refundIf != nil && !ok {
		panic("rlhttp: RefundIf needs a Taker that implements Client.Refund")
	}
	if _, ok := t.(middleware.Refunder); c.refundOnSuccess && !ok {
		panic("rlhttp: RefundOnSuccess needs a Taker that implements Client.Refund")
	}
	if _, ok := t.(middleware.Acquirer); c.permit && !ok {
		panic("rlhttp: WithPermit needs a Taker that implements Client.Acquire")
	}
	return func(next http.Handler) http.Handler {
		return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			switch charge, passes := c.decide(w, r); {
			case charge != nil:
				c.serve(next, w, r, charge)
			case passes:
				c.newSuccess(r).serve(next, w, r)
			}
		})
	}
}
