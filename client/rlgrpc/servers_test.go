package rlgrpc_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"strings"
	"sync/atomic"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/encoding/gzip"
	"google.golang.org/grpc/health"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"
	"google.golang.org/grpc/test/bufconn"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/rlstore/rlstore/client/rlgrpc"
	"github.com/rlstore/rlstore/client/rlhttp"
	"github.com/rlstore/rlstore/client/rltest"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

const shop = `
{name: quota, limits: [{algorithm: fixed_window, rate: 100, per: month, keep: 1}]}
---
{name: search, limits: [{rate: 3, per: 1h}]}`

const retryPolicy = `{"methodConfig": [{"name": [{}], "retryPolicy": {"maxAttempts": 2, "initialBackoff": "0.001s",
  "maxBackoff": "0.001s", "backoffMultiplier": 1, "retryableStatusCodes": ["UNAVAILABLE"]}}]}`

// serveShop serves the health service, and shop.Shop with the methods Unary and Stream. Both call work, and answer if it
// succeeds. The connection has a retry policy.
func serveShop(t *testing.T, work func(context.Context) error, limits ...*rlgrpc.Interceptor) *grpc.ClientConn {
	pass := func(ctx context.Context, r any, _ *grpc.UnaryServerInfo, h grpc.UnaryHandler) (any, error) {
		return h(ctx, r)
	}
	options := []grpc.ServerOption{grpc.ChainUnaryInterceptor(pass)}
	for _, i := range limits {
		options = append(options, grpc.ChainUnaryInterceptor(i.Unary), grpc.ChainStreamInterceptor(i.Stream))
	}
	s := grpc.NewServer(options...)
	healthpb.RegisterHealthServer(s, health.NewServer())
	unary := func(_ any, ctx context.Context, _ func(any) error, intercept grpc.UnaryServerInterceptor) (any, error) {
		info := &grpc.UnaryServerInfo{FullMethod: "/shop.Shop/Unary"}
		return intercept(ctx, nil, info, func(ctx context.Context, _ any) (any, error) { return &emptypb.Empty{}, work(ctx) })
	}
	stream := func(_ any, ss grpc.ServerStream) error {
		if err := work(ss.Context()); err != nil {
			return err
		}
		return ss.SendMsg(&emptypb.Empty{})
	}
	s.RegisterService(&grpc.ServiceDesc{
		ServiceName: "shop.Shop", Methods: []grpc.MethodDesc{{MethodName: "Unary", Handler: unary}},
		Streams: []grpc.StreamDesc{{StreamName: "Stream", Handler: stream, ServerStreams: true}},
	}, nil)
	l := bufconn.Listen(1 << 16)
	go s.Serve(l) // until Stop
	t.Cleanup(s.Stop)
	conn, err := grpc.NewClient("passthrough:///buf", grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithDefaultServiceConfig(retryPolicy),
		grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) { return l.DialContext(ctx) }))
	testutil.Must(t, err)
	t.Cleanup(func() { conn.Close() })
	return conn
}

// callShop returns a call's code, and the remaining tokens in its header and in its trailer.
func callShop(t *testing.T, conn *grpc.ClientConn, method string) string {
	var header, trailer metadata.MD
	s, err := conn.NewStream(withKey(t, "ann"), &grpc.StreamDesc{ServerStreams: true}, "/shop.Shop/"+method,
		grpc.Header(&header), grpc.Trailer(&trailer))
	testutil.Must(t, err)
	if err := s.SendMsg(&emptypb.Empty{}); err != nil && err != io.EOF { // RecvMsg has the status then
		t.Fatal(err)
	}
	for err == nil {
		err = s.RecvMsg(&emptypb.Empty{})
	}
	if err == io.EOF {
		err = nil
	}
	return fmt.Sprint(status.Code(err), header.Get("ratelimit-remaining"), trailer.Get("ratelimit-remaining"))
}

func forEachMethod(t *testing.T, test func(t *testing.T, method string)) {
	for _, method := range []string{"Unary", "Stream"} {
		t.Run(method, func(t *testing.T) { test(t, method) })
	}
}

func TestACallersRetryPolicyStillWorks(t *testing.T) {
	forEachMethod(t, func(t *testing.T, method string) {
		var attempts atomic.Int64
		conn := serveShop(t, func(ctx context.Context) error {
			if attempts.Add(1) == 2 {
				return nil
			}
			grpc.SetTrailer(ctx, metadata.Pairs("why", "restarting"))
			return status.Error(codes.Unavailable, "try again")
		}, rlgrpc.New(rltest.New(t, shop).Client(), "quota", byKey))
		testutil.Equal(t, "a call that fails once", callShop(t, conn, method), "OK [98] []")
		testutil.Equal(t, "a call that fails twice", callShop(t, conn, method), "Unavailable [] [96]")
	})
}

func TestRefundIfKeepsRetriesOffTheBill(t *testing.T) {
	forEachMethod(t, func(t *testing.T, method string) {
		var attempts atomic.Int64
		isOurFault := func(_ context.Context, _ string, err error) bool { return status.Code(err) == codes.Unavailable }
		conn := serveShop(t, func(context.Context) error {
			if attempts.Add(1)%2 == 0 {
				return nil
			}
			return status.Error(codes.Unavailable, "try again")
		}, rlgrpc.New(rltest.New(t, shop).Client(), "quota", byKey, rlgrpc.RefundIf(isOurFault)))
		for _, want := range []string{"OK [99] []", "OK [98] []"} {
			testutil.Equal(t, "a call that fails once", callShop(t, conn, method), want)
		}
	})
}

func TestAHandlerCanStillSendItsHeaderAndChooseACompressor(t *testing.T) {
	forEachMethod(t, func(t *testing.T, method string) {
		conn := serveShop(t, func(ctx context.Context) error {
			if err := grpc.SetSendCompressor(ctx, gzip.Name); err != nil {
				return err
			}
			return grpc.SendHeader(ctx, metadata.Pairs("early", "yes"))
		}, rlgrpc.New(rltest.New(t, shop).Client(), "quota", byKey))
		testutil.Equal(t, "the call", callShop(t, conn, method), "OK [99] []")
	})
}

func TestSeveralInterceptorsActAsOne(t *testing.T) {
	forEachMethod(t, func(t *testing.T, method string) {
		c := rltest.New(t, shop).Client()
		conn := serveShop(t, func(context.Context) error { return nil },
			rlgrpc.New(c, "quota", byKey), rlgrpc.New(c, "search", byKey))
		for i := range 30 {
			want := "ResourceExhausted [0] []"
			if i < 3 {
				want = fmt.Sprintf("OK [%d] []", 2-i)
			}
			testutil.Equal(t, fmt.Sprint("call ", i), callShop(t, conn, method), want)
		}
		s, err := c.Peek(t.Context(), "quota", "ann")
		testutil.Must(t, err)
		testutil.Equal(t, "what is billed", s.Used, 3)
	})
}

func TestHealthProbesNeedNeitherAKeyNorTheStore(t *testing.T) {
	s := rltest.New(t, shop)
	s.SetOutage(rltest.NoLeader)
	probe := healthpb.NewHealthClient(serveShop(t, nil, rlgrpc.New(s.Client(), "quota", byKey)))
	_, err := probe.Check(t.Context(), new(healthpb.HealthCheckRequest))
	testutil.Must(t, err)
	watch, err := probe.Watch(t.Context(), new(healthpb.HealthCheckRequest))
	testutil.Must(t, err)
	_, err = watch.Recv()
	testutil.Must(t, err)
}

func TestByIPBelievesOnlyTrustedProxies(t *testing.T) {
	byIP := rlgrpc.ByIP(netip.MustParsePrefix("10.0.0.0/8"))
	forwarded := metadata.NewIncomingContext(t.Context(), metadata.MD{"x-forwarded-for": {"forged", "198.51.100.1"}})
	for from, want := range map[net.Addr]string{
		&net.TCPAddr{IP: net.ParseIP("10.0.0.1")}:  "198.51.100.1",
		&net.TCPAddr{IP: net.ParseIP("192.0.2.7")}: "192.0.2.7",
		&net.UnixAddr{Name: "@"}:                   "198.51.100.1",
	} {
		testutil.Equal(t, "the key of "+from.String(), byIP(peer.NewContext(forwarded, &peer.Peer{Addr: from}), ""), want)
	}
}

func TestUnderALimitThatDeniesNothingAServiceBehavesAsWithoutIt(t *testing.T) {
	own, failure := metadata.Pairs("own", "value"), status.Error(codes.NotFound, "no such thing")
	awkward := map[string]func(context.Context) error{
		"fails":             func(context.Context) error { return io.ErrUnexpectedEOF },
		"sets a header":     func(ctx context.Context) error { return grpc.SetHeader(ctx, own) },
		"sends it, fails":   func(ctx context.Context) error { grpc.SendHeader(ctx, own); return failure },
		"sets a trailer":    func(ctx context.Context) error { grpc.SetTrailer(ctx, own); return failure },
		"reads its context": func(ctx context.Context) error { return errors.New(fmt.Sprint(grpc.Method(ctx))) },
	}
	forEachMethod(t, func(t *testing.T, method string) {
		observe := func(conn *grpc.ClientConn) string {
			var header, trailer metadata.MD
			err := conn.Invoke(t.Context(), "/shop.Shop/"+method, &emptypb.Empty{}, &emptypb.Empty{},
				grpc.Header(&header), grpc.Trailer(&trailer))
			return fmt.Sprint(err, header == nil, header["own"], trailer["own"])
		}
		key := rlgrpc.WithKey(func(context.Context, string) string { return "ann" })
		limit := rlgrpc.New(rltest.New(t, shop).Client(), "quota", key)
		for name, work := range awkward {
			testutil.Equal(t, name, observe(serveShop(t, work, limit, limit)), observe(serveShop(t, work)))
		}
	})
}

func TestGRPCStillRefusesAWrappedTransport(t *testing.T) {
	type wrapper struct{ grpc.ServerTransportStream }
	conn := serveShop(t, func(ctx context.Context) error {
		wrapped := grpc.NewContextWithServerTransportStream(ctx, wrapper{grpc.ServerTransportStreamFromContext(ctx)})
		if grpc.SetSendCompressor(wrapped, gzip.Name) == nil {
			t.Error("gRPC accepts a wrapper now, so let one replace isCalledBy in metadata.go")
		}
		return nil
	})
	testutil.Equal(t, "the call", callShop(t, conn, "Unary"), "OK [] []")
}

func TestADenialRefundsTheHTTPMiddlewareInFront(t *testing.T) {
	c := rltest.New(t, shop).Client()
	s := grpc.NewServer(grpc.UnaryInterceptor(charging(c, "search", byKey).Unary))
	defer s.Stop()
	healthpb.RegisterHealthServer(s, health.NewServer())
	h := rlhttp.New(c, "quota", rlhttp.WithKey(rlhttp.ByHeader("X-Customer")))(s)
	const emptyMessage = "\x00\x00\x00\x00\x00"
	for range 10 {
		r := httptest.NewRequest("POST", "/grpc.health.v1.Health/Check", strings.NewReader(emptyMessage))
		r.ProtoMajor = 2
		r.Header = http.Header{"Content-Type": {"application/grpc"}, "X-Customer": {"ann"}}
		h.ServeHTTP(httptest.NewRecorder(), r)
	}
	state, err := c.Peek(t.Context(), "quota", "ann")
	testutil.Must(t, err)
	testutil.Equal(t, "what is billed", state.Used, 3)
}
