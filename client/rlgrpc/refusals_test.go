package rlgrpc_test

import (
	"context"
	"fmt"
	"net"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"

	"github.com/rlstore/rlstore/client/rlgrpc"
	"github.com/rlstore/rlstore/client/rltest"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

func TestACallFailsInsteadOfChargingTheWrongKey(t *testing.T) {
	c := rltest.New(t, "{name: plans, limits: [{rate: 100, per: month, keep: 1}]}").Client()
	forwarded, secret := metadata.Pairs("x-forwarded-for", "192.0.2.7"), metadata.Pairs("x-api-key", "sk_1")
	negative := rlgrpc.WithCost(func(context.Context, string) int64 { return -1 })
	for name, tc := range map[string]struct {
		options []rlgrpc.Option
		md      metadata.MD
		code    codes.Code
		advice  string
	}{
		"an untrusted proxy": {nil, forwarded, codes.Internal, "rlgrpc.ByIP"},
		"a direct call":      {nil, nil, codes.OK, ""},
		"an explicit key":    {[]rlgrpc.Option{rlgrpc.WithKey(rlgrpc.ByPeer)}, forwarded, codes.OK, ""},
		"a raw secret": {[]rlgrpc.Option{rlgrpc.WithKey(rlgrpc.ByMetadata("x-api-key"))}, secret,
			codes.Internal, "rlgrpc.Hashed"},
		"a negative cost": {[]rlgrpc.Option{negative}, nil, codes.InvalidArgument, "cost"},
		"a billed address": {[]rlgrpc.Option{byKey, rlgrpc.WithAnonymous(rlgrpc.ByPeer)}, nil,
			codes.InvalidArgument, "after authentication"},
	} {
		var log string
		toLog := rlgrpc.OnError(func(_ context.Context, _ string, err error) { log += err.Error() })
		ctx := peer.NewContext(t.Context(), &peer.Peer{Addr: &net.TCPAddr{IP: net.IPv4(10, 0, 0, 1), Port: 80}})
		_, err := rlgrpc.New(c, "plans", append(tc.options, toLog)...).Unary(metadata.NewIncomingContext(ctx, tc.md), nil,
			&grpc.UnaryServerInfo{FullMethod: "/shop.Shop/Buy"}, func(context.Context, any) (any, error) { return nil, nil })
		testutil.Equal(t, name, status.Code(err), tc.code)
		testutil.Contains(t, name, log, tc.advice)
	}
}

func TestMetadataThatCallersCanForgeIsRefusedAtSetup(t *testing.T) {
	defer func() { testutil.Contains(t, "the panic", fmt.Sprint(recover()), "rlgrpc.ByIP") }()
	rlgrpc.ByMetadata("x-forwarded-for")
}
