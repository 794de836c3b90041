// Package rlgrpc limits the calls of a gRPC server.
//
//	limit := rlgrpc.New(c, "api", rlgrpc.WithKey(rlgrpc.Hashed(rlgrpc.ByMetadata("x-api-key"))))
//	grpc.NewServer(grpc.UnaryInterceptor(limit.Unary), grpc.StreamInterceptor(limit.Stream))
//
// Each call takes one token when it starts. The messages of a stream are free. If there is no
// token, the call fails with ResourceExhausted. The details of the error are a google.rpc.RetryInfo
// and a google.rpc.QuotaFailure with the name of the policy.
//
// The response's header metadata describes the tightest limit with ratelimit-limit, ratelimit-remaining and
// ratelimit-reset (in seconds). If a call fails before anything was sent, these entries go in the trailer instead,
// because gRPC doesn't retry a call that has received a header. A denied call has them in its header.
//
// Several interceptors on the same call are coordinated. If one denies the call or fails, it first refunds the earlier
// takes that have a receipt, so the call isn't billed.
//
// This is a separate package, so that other users of the client don't depend on grpc.
package rlgrpc

import (
	"context"
	"strconv"
	"strings"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/internal/middleware"
	"github.com/rlstore/rlstore/internal/util/limitheader"
)

// Taker is the part of [client.Client] that the interceptor requires. If you wrap a client, also implement
// [client.Client.Refund] for refunds, and [client.Client.Explain] to check whether a policy would bill an address.
//
// If Refund returns or wraps the client's error for an outage, it is retried in the background, without the request's
// context or its values. A panic in a retry is logged and ends the retries.
type Taker interface {
	Take(ctx context.Context, policy, key string, cost int64, opts ...client.TakeOption) (client.Decision, error)
}

// Interceptor limits calls. Pass its methods to [grpc.UnaryInterceptor] and
// [grpc.StreamInterceptor].
type Interceptor struct {
	taker     Taker
	policy    string
	key       KeyFunc
	anonymous KeyFunc
	cost      func(ctx context.Context, method string) int64
	options   func(ctx context.Context, method string) []client.TakeOption // can be nil
	refundIf  func(ctx context.Context, method string, err error) bool     // can be nil
	failOpen  bool
	onError   func(ctx context.Context, method string, err error)
	outage    *middleware.Outage
	fallbacks *middleware.Fallbacks

	hasDefaultKey bool
}

// Option configures an interceptor.
type Option func(*Interceptor)

// WithKey sets the key to charge for a call. Calls without a key fail with InvalidArgument, unless you use
// [WithAnonymous].
//
// The default is the peer's address. All users of a proxy would share that key, so a call fails with Internal if a
// private or loopback peer sends x-forwarded-for. Pass [ByIP] with your proxies' networks, or [ByPeer] to ignore it.
func WithKey(f KeyFunc) Option { return func(i *Interceptor) { i.key = f } }

// WithAnonymous sets the key for calls that have none from [WithKey], for example [ByPeer]. Their takes
// are anonymous, so the policy can have separate limits for them. The function for WithKey must return "" if
// an API key is not valid. Otherwise, callers could invent keys to avoid these limits.
//
// A policy with keep and without an anonymous section would bill the address, so such calls fail with InvalidArgument.
func WithAnonymous(f KeyFunc) Option { return func(i *Interceptor) { i.anonymous = f } }

// WithCost sets how many tokens a call costs. Calls that cost 0 pass without a take, and a negative cost is invalid. By
// default, every call costs 1, except that grpc.health.v1.Health calls are free so that health probes don't fail during
// a cluster outage.
func WithCost(f func(ctx context.Context, method string) int64) Option {
	return func(i *Interceptor) { i.cost = f }
}

// WithOptions adds options to the take of each call, such as [client.Also] and [client.Priority].
func WithOptions(f func(ctx context.Context, method string) []client.TakeOption) Option {
	return func(i *Interceptor) { i.options = f }
}

// RefundIf refunds a call's take if f returns true for the handler's error, which may be nil. Use it so that callers
// who retry after your server's errors don't pay for each attempt. A call that its sender has ended is not refunded.
func RefundIf(f func(ctx context.Context, method string, err error) bool) Option {
	return func(i *Interceptor) { i.refundIf = f }
}

// FailOpen serves calls without a limit while the cluster is unavailable or the policy does not exist.
// By default, these calls fail with Unavailable and Internal. A call still fails if the cluster rejects its take
// because this client has exceeded its share, or if the client can't verify the nodes' certificates.
func FailOpen() Option { return func(i *Interceptor) { i.failOpen = true } }

// OnError calls f for each call whose take failed, for example to count them. By default, one error
// every 10 seconds is logged with [log/slog]. f is also called once per outage to report that the client is failing
// open.
func OnError(f func(ctx context.Context, method string, err error)) Option {
	return func(i *Interceptor) { i.onError = f }
}

// New returns an interceptor that limits calls by a policy. A call waits for the cluster until its
// deadline, but no longer than [client.WithTimeout].
func New(t Taker, policy string, opts ...Option) *Interceptor {
	var log middleware.ErrorLog
	i := &Interceptor{
		taker: t, policy: policy, outage: new(middleware.Outage), fallbacks: new(middleware.Fallbacks),
		anonymous: func(context.Context, string) string { return "" },
		cost:      defaultCost,
		onError:   func(_ context.Context, _ string, err error) { log.Print(err) },
	}
	for _, o := range opts {
		o(i)
	}
	if i.hasDefaultKey = i.key == nil; i.hasDefaultKey {
		i.key = ByPeer
	}
	return i
}

func defaultCost(_ context.Context, method string) int64 {
	if strings.HasPrefix(method, "/grpc.health.v1.Health/") {
		return 0
	}
	return 1
}

// Unary is a [grpc.UnaryServerInterceptor] that charges each call before its handler runs.
func (i *Interceptor) Unary(ctx context.Context, req any, info *grpc.UnaryServerInfo,
	handler grpc.UnaryHandler) (_ any, err error) {
	m, isFirst := metadataOf(ctx)
	if isFirst {
		m.setHeader = func(md metadata.MD) error { return grpc.SetHeader(ctx, md) }
		m.setTrailer = func(md metadata.MD) { _ = grpc.SetTrailer(ctx, md) }
		defer func() { m.finish(err) }()
	}
	inner, err := i.take(ctx, info.FullMethod, m)
	if err != nil {
		return nil, err
	}
	reply, err := handler(inner, req)
	i.settle(ctx, inner, info.FullMethod, err)
	return reply, err
}

// Stream is a [grpc.StreamServerInterceptor] that charges each stream once, when it starts.
func (i *Interceptor) Stream(srv any, ss grpc.ServerStream, info *grpc.StreamServerInfo,
	handler grpc.StreamHandler) (err error) {
	m, isFirst := metadataOf(ss.Context())
	if isFirst {
		m.setHeader, m.setTrailer = ss.SetHeader, ss.SetTrailer
		defer func() { m.finish(err) }()
	}
	inner, err := i.take(ss.Context(), info.FullMethod, m)
	if err != nil {
		return err
	}
	err = handler(srv, &stream{ss, inner, m})
	i.settle(ss.Context(), inner, info.FullMethod, err)
	return err
}

// settle applies [RefundIf] to a call whose handler has returned err. inner is the context from take.
func (i *Interceptor) settle(ctx, inner context.Context, method string, err error) {
	if i.refundIf == nil || ctx.Err() != nil {
		return
	}
	if own := middleware.From(inner); own != middleware.From(ctx) && i.refundIf(ctx, method, err) {
		own.Refund(ctx)
	}
}

// take charges a call, and returns the context for its handler. If it returns an error, the call fails with it.
func (i *Interceptor) take(ctx context.Context, method string, m *limitMetadata) (inner context.Context, _ error) {
	defer func() {
		if inner == nil { // also after a panic in one of the application's functions
			middleware.From(ctx).Abort(ctx)
		}
	}()
	take := middleware.Request{Taker: i.taker, Policy: i.policy, Cost: i.cost(ctx, method), Refundable: i.refundIf != nil}
	if take.Cost == 0 {
		return m.in(ctx), nil
	}
	keyFunc := i.key
	if take.Key = keyFunc(ctx, method); take.Key == "" {
		keyFunc = i.anonymous
		take.Key = keyFunc(ctx, method)
		take.Options = []client.TakeOption{client.Anonymous()}
		take.Fallbacks = i.fallbacks
	}
	if take.Key == "" {
		return nil, status.Error(codes.InvalidArgument, "the call does not identify its sender")
	}
	if err := i.checkKey(ctx, keyFunc); err != nil {
		i.onError(ctx, method, err)
		return nil, statusOf(ctx, &take, err)
	}
	if i.options != nil {
		take.Options = append(take.Options, i.options(ctx, method)...)
	}
	take.Outage = i.outage
	take.FailsOpen = i.failOpen
	take.OnError = func(err error) { i.onError(ctx, method, err) }
	charge, err := take.Decide(ctx)
	if take.PassesDespite(err) {
		return m.in(ctx), nil
	} else if err != nil {
		return nil, statusOf(ctx, &take, err)
	}
	charge.Describe(func(int) limitheader.Style { return limitheader.NoXHeaders })
	m.describe(charge.Report.Limits.Tightest())
	if !charge.Decision.Allowed {
		m.putInHeader()
		return nil, deniedError(&charge.Decision)
	}
	return m.in(charge.In(ctx)), nil
}

// deniedError returns the error of a denied call.
func deniedError(d *client.Decision) error {
	s := status.New(codes.ResourceExhausted, "rate limit exceeded; try again in "+d.RetryAfter.String())
	detailed, err := s.WithDetails(
		&errdetails.RetryInfo{RetryDelay: durationpb.New(d.RetryAfter)},
		&errdetails.QuotaFailure{Violations: []*errdetails.QuotaFailure_Violation{{
			Subject: d.Policy, Description: "the limit is " + strconv.FormatInt(d.Limit, 10),
		}}},
	)
	if err != nil { // these types can always be encoded
		panic(err)
	}
	return detailed.Err()
}

// statusOf returns the error of a call whose take has failed.
func statusOf(ctx context.Context, take *middleware.Request, err error) error {
	switch {
	case err == middleware.ErrRequestEnded:
		return status.FromContextError(ctx.Err()).Err()
	case middleware.IsUnanswered(err):
		return status.Error(codes.Unavailable, "rate limiting is unavailable; retry later")
	case take.IsSendersFault(err):
		return status.Error(codes.InvalidArgument, "the call has an invalid rate limit key or cost")
	}
	return status.Error(codes.Internal, "rate limiting is misconfigured")
}
