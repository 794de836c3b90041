package rlgrpc

import (
	"errors"
	"strconv"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/client/internal/middleware"
)

// limitHeader returns metadata about the tightest limit. ratelimit-reset is the number of seconds until
// the bucket is full, or after a denial until the same call passes.
func limitHeader(d *client.Decision) metadata.MD {
	if d.Limit == 0 { // a failure rule decided, without a bucket
		return nil
	}
	wait := d.ResetAfter
	if !d.Allowed {
		wait = d.RetryAfter
	}
	return metadata.Pairs(
		"ratelimit-limit", strconv.FormatInt(d.Limit, 10),
		"ratelimit-remaining", strconv.FormatInt(d.Remaining, 10),
		"ratelimit-reset", middleware.Seconds(wait))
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
	case middleware.IsUndecided(err):
		return status.Error(codes.Unavailable, "rate limiting is unavailable; retry later")
	case errors.Is(err, client.ErrInvalidRequest):
		return status.Error(codes.InvalidArgument, "the call has an invalid rate limit key or cost")
	}
	return status.Error(codes.Internal, "rate limiting is misconfigured")
}
