// Package rlgrpc limits the calls of a gRPC server.
//
//	limit := rlgrpc.New(c, "api", rlgrpc.WithKey(rlgrpc.Hashed(rlgrpc.ByMetadata("x-api-key"))))
//	grpc.NewServer(grpc.UnaryInterceptor(limit.Unary), grpc.StreamInterceptor(limit.Stream))
//
// Each call takes one token when it starts. The messages of a stream are free. If there is no
// token, the call fails with ResourceExhausted. The details of the error are a google.rpc.RetryInfo
// and a google.rpc.QuotaFailure with the name of the policy.
//
// All responses have header metadata about the tightest limit: ratelimit-limit, ratelimit-remaining
// and ratelimit-reset, which is in seconds.
//
// This is a separate package, so that other users of the client don't depend on grpc.
package rlgrpc

import (
	"context"
	"strconv"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/client/internal/middleware"
)

// Taker is implemented by [client.Client].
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
	failOpen  bool
	onError   func(ctx context.Context, method string, err error)
}

// Option configures an interceptor.
type Option func(*Interceptor)

// WithKey sets the key to charge for a call. The default is [ByPeer]. Calls without a key fail with
// InvalidArgument, unless you use [WithAnonymous].
func WithKey(f KeyFunc) Option { return func(i *Interceptor) { i.key = f } }

// WithAnonymous sets the key for calls that have none from [WithKey], for example [ByPeer]. Their takes
// are anonymous, so the policy can have separate limits for them. The function for WithKey must return "" if
// an API key is not valid. Otherwise, callers could invent keys to avoid these limits.
func WithAnonymous(f KeyFunc) Option { return func(i *Interceptor) { i.anonymous = f } }

// WithCost sets how many tokens a call costs. The default is 1. Calls that cost 0 or less, for
// example health checks, pass without a take.
func WithCost(f func(ctx context.Context, method string) int64) Option {
	return func(i *Interceptor) { i.cost = f }
}

// WithOptions adds options to the take of each call, such as [client.Also] and [client.Priority].
func WithOptions(f func(ctx context.Context, method string) []client.TakeOption) Option {
	return func(i *Interceptor) { i.options = f }
}

// FailOpen serves calls without a limit while the store is unavailable or the policy does not exist.
// By default, these calls fail with Unavailable and Internal. A call still fails if the store turns it away
// because this client is over its quota, or if the client can't verify the nodes' certificates.
func FailOpen() Option { return func(i *Interceptor) { i.failOpen = true } }

// OnError calls f for each call whose take failed, for example to count them. By default, one error
// every 10 seconds is logged with [log/slog].
func OnError(f func(ctx context.Context, method string, err error)) Option {
	return func(i *Interceptor) { i.onError = f }
}

// New returns an interceptor that limits calls by a policy. A call waits for the store until its
// deadline, but no longer than [client.WithTimeout].
func New(t Taker, policy string, opts ...Option) *Interceptor {
	var log middleware.ErrorLog
	i := &Interceptor{
		taker: t, policy: policy, key: ByPeer,
		anonymous: func(context.Context, string) string { return "" },
		cost:      func(context.Context, string) int64 { return 1 },
		onError:   func(_ context.Context, _ string, err error) { log.Print(err) },
	}
	for _, o := range opts {
		o(i)
	}
	return i
}

// Unary is a [grpc.UnaryServerInterceptor].
func (i *Interceptor) Unary(ctx context.Context, req any, info *grpc.UnaryServerInfo,
	handler grpc.UnaryHandler) (any, error) {
	err := i.take(ctx, info.FullMethod, func(md metadata.MD) error { return grpc.SetHeader(ctx, md) })
	if err != nil {
		return nil, err
	}
	return handler(ctx, req)
}

// Stream is a [grpc.StreamServerInterceptor].
func (i *Interceptor) Stream(srv any, ss grpc.ServerStream, info *grpc.StreamServerInfo,
	handler grpc.StreamHandler) error {
	if err := i.take(ss.Context(), info.FullMethod, ss.SetHeader); err != nil {
		return err
	}
	return handler(srv, ss)
}

// take charges a call. If it returns an error, the call fails with it.
func (i *Interceptor) take(ctx context.Context, method string, setHeader func(metadata.MD) error) error {
	cost := i.cost(ctx, method)
	if cost <= 0 {
		return nil
	}
	key, opts := i.key(ctx, method), []client.TakeOption(nil)
	if key == "" {
		key, opts = i.anonymous(ctx, method), []client.TakeOption{client.Anonymous()}
	}
	if key == "" {
		return status.Error(codes.InvalidArgument, "the call does not identify its sender")
	}
	if i.options != nil {
		opts = append(opts, i.options(ctx, method)...)
	}
	d, err := middleware.Take(ctx, i.taker, i.policy, key, cost, opts, func(err error) { i.onError(ctx, method, err) })
	if err == middleware.ErrRequestEnded {
		return status.FromContextError(ctx.Err()).Err()
	}
	if err != nil {
		return i.statusOf(err)
	}
	_ = setHeader(limitHeader(&d)) // fails if another interceptor has already sent the header
	if d.Allowed {
		return nil
	}
	return deniedError(&d)
}

// limitHeader returns metadata about the tightest limit. ratelimit-reset is the number of seconds until
// the bucket is full, or after a denial until the same call passes.
func limitHeader(d *client.Decision) metadata.MD {
	l := middleware.HeaderLimits(d).Tightest()
	if l == nil {
		return nil
	}
	return metadata.Pairs(
		"ratelimit-limit", strconv.FormatInt(l.Burst, 10),
		"ratelimit-remaining", strconv.FormatInt(l.Remaining, 10),
		"ratelimit-reset", strconv.FormatInt(l.WaitSeconds(), 10))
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

// statusOf returns the error of a call whose take failed, or nil if the call may pass.
func (i *Interceptor) statusOf(err error) error {
	switch {
	case i.failOpen && middleware.MayFailOpen(err):
		return nil
	case middleware.IsUnanswered(err):
		return status.Error(codes.Unavailable, "rate limiting is unavailable; retry later")
	case middleware.IsSendersFault(err):
		return status.Error(codes.InvalidArgument, "the call has an invalid rate limit key or cost")
	}
	return status.Error(codes.Internal, "rate limiting is misconfigured")
}
