package rlgrpc_test

import (
	"context"
	"errors"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/health"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"
	"google.golang.org/grpc/test/bufconn"

	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/client/rlgrpc"
	"github.com/rlstore/rlstore/client/rltest"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

const policies = `
name: api
limits: [{name: burst, rate: 1, per: 90s}]
`

// serve starts a health service with the interceptor, and returns a client for it.
func serve(t *testing.T, i *rlgrpc.Interceptor) healthpb.HealthClient {
	t.Helper()
	s := grpc.NewServer(grpc.UnaryInterceptor(i.Unary), grpc.StreamInterceptor(i.Stream))
	healthpb.RegisterHealthServer(s, health.NewServer())
	l := bufconn.Listen(1 << 16)
	go s.Serve(l) // until Stop
	t.Cleanup(s.Stop)
	conn, err := grpc.NewClient("passthrough:///buf", grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) { return l.DialContext(ctx) }))
	testutil.Must(t, err)
	t.Cleanup(func() { conn.Close() })
	return healthpb.NewHealthClient(conn)
}

// withKey returns a context with an API key for a call.
func withKey(t *testing.T, key string) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	t.Cleanup(cancel)
	return metadata.AppendToOutgoingContext(ctx, "x-customer", key)
}

// check makes a unary call with an API key, and returns the response's header.
func check(t *testing.T, c healthpb.HealthClient, key string) (header metadata.MD, err error) {
	_, err = c.Check(withKey(t, key), new(healthpb.HealthCheckRequest), grpc.Header(&header))
	return header, err
}

var byKey = rlgrpc.WithKey(rlgrpc.ByMetadata("x-customer"))

// charging is like [rlgrpc.New], but the calls of the health service cost a token.
func charging(t rlgrpc.Taker, policy string, opts ...rlgrpc.Option) *rlgrpc.Interceptor {
	costsOne := rlgrpc.WithCost(func(context.Context, string) int64 { return 1 })
	return rlgrpc.New(t, policy, append([]rlgrpc.Option{costsOne}, opts...)...)
}

func wantDenied(t *testing.T, err error) {
	t.Helper()
	s := status.Convert(err)
	if s.Code() != codes.ResourceExhausted {
		t.Fatalf("got %v, want ResourceExhausted", err)
	}
	var wait time.Duration
	var subject string
	for _, d := range s.Details() {
		switch d := d.(type) {
		case *errdetails.RetryInfo:
			wait = d.RetryDelay.AsDuration()
		case *errdetails.QuotaFailure:
			subject = d.Violations[0].Subject
		}
	}
	if wait != 90*time.Second || subject != "api" {
		t.Errorf("RetryInfo %v, QuotaFailure for %q; want 90s and api", wait, subject)
	}
}

func wantHeader(t *testing.T, header metadata.MD, limit, remaining, reset string) {
	t.Helper()
	for name, want := range map[string]string{"limit": limit, "remaining": remaining, "reset": reset} {
		if got := header.Get("ratelimit-" + name); len(got) != 1 || got[0] != want {
			t.Errorf("ratelimit-%s: %q, want %s", name, got, want)
		}
	}
}

func TestUnaryCallsAreLimitedPerKey(t *testing.T) {
	s := rltest.New(t, policies)
	c := serve(t, charging(s.Client(), "api", byKey))
	header, err := check(t, c, "a")
	testutil.Must(t, err)
	wantHeader(t, header, "1", "0", "90")
	header, err = check(t, c, "a")
	wantDenied(t, err)
	wantHeader(t, header, "1", "0", "90")
	if _, err := check(t, c, "b"); err != nil {
		t.Errorf("another key: %v", err)
	}
	s.Advance(90 * time.Second)
	if _, err := check(t, c, "a"); err != nil {
		t.Error(err)
	}
}

func TestABlockedKeyIsToldHowLongToWait(t *testing.T) {
	s := rltest.New(t, "{name: api, limits: [{rate: 1, per: 1s}], block_for: 2m}")
	c := serve(t, charging(s.Client(), "api", byKey))
	check(t, c, "a")
	header, _ := check(t, c, "a")
	wantHeader(t, header, "1", "0", "120")
	s.Advance(30 * time.Second)
	header, err := check(t, c, "a")
	wantDenied(t, err)
	wantHeader(t, header, "0", "0", "90")
}

func TestOpeningAStreamCostsAToken(t *testing.T) {
	c := serve(t, charging(rltest.New(t, policies).Client(), "api", byKey))
	watch, err := c.Watch(withKey(t, "a"), &healthpb.HealthCheckRequest{})
	testutil.Must(t, err)
	if _, err := watch.Recv(); err != nil {
		t.Fatal(err)
	}
	header, err := watch.Header()
	testutil.Must(t, err)
	wantHeader(t, header, "1", "0", "90")
	if watch, err = c.Watch(withKey(t, "a"), &healthpb.HealthCheckRequest{}); err != nil {
		t.Fatal(err)
	}
	_, err = watch.Recv()
	wantDenied(t, err)
}

func TestStoreErrorsMapToStatusCodes(t *testing.T) {
	for _, tc := range []struct {
		name   string
		outage rltest.Outage
		policy string
		key    string
		open   bool
		want   codes.Code
		onErr  error
	}{
		{"closed", rltest.NoLeader, "api", "k", false, codes.Unavailable, client.ErrUnavailable},
		{"lost answers", rltest.NoAnswer, "api", "k", false, codes.Unavailable, client.ErrUnavailable},
		{"open", rltest.NoLeader, "api", "k", true, codes.OK, client.ErrUnavailable},
		{"no policy", rltest.Healthy, "nope", "k", false, codes.Internal, client.ErrUnknownPolicy},
		{"no policy, open", rltest.Healthy, "nope", "k", true, codes.OK, client.ErrUnknownPolicy},
		{"bad key", rltest.Healthy, "api", "\t", true, codes.InvalidArgument, client.ErrInvalidRequest},
		{"cost above the burst", rltest.Healthy, "api", "costly", true, codes.InvalidArgument, client.ErrCostExceedsBurst},
		{"no key", rltest.Healthy, "api", "", true, codes.InvalidArgument, nil},
	} {
		t.Run(tc.name, func(t *testing.T) {
			s := rltest.New(t, policies)
			s.SetOutage(tc.outage)
			var got error
			opts := []rlgrpc.Option{
				rlgrpc.WithKey(func(context.Context, string) string { return tc.key }),
				rlgrpc.WithCost(func(context.Context, string) int64 { return int64(max(1, len(tc.key))) }),
				rlgrpc.OnError(func(_ context.Context, _ string, err error) { got = err }),
			}
			if tc.open {
				opts = append(opts, rlgrpc.FailOpen())
			}
			timeout := time.Minute
			if tc.outage != rltest.Healthy {
				timeout = 20 * time.Millisecond
			}
			c := serve(t, charging(s.Client(client.WithTimeout(timeout)), tc.policy, opts...))
			// The context has no deadline, so the client's timeout applies.
			_, err := c.Check(t.Context(), &healthpb.HealthCheckRequest{})
			if status.Code(err) != tc.want || !errors.Is(got, tc.onErr) {
				t.Errorf("%v; OnError got %v, want %v and %v", err, got, tc.want, tc.onErr)
			}
		})
	}
}

func TestCallsThatCostNothingPass(t *testing.T) {
	c := serve(t, charging(rltest.New(t, "").Client(), "nope",
		rlgrpc.WithCost(func(_ context.Context, method string) int64 {
			if method == healthpb.Health_Check_FullMethodName {
				return 0
			}
			return 1
		})))
	if _, err := check(t, c, "k"); err != nil {
		t.Error(err)
	}
}

func TestByPeerUsesTheAddressOrIPv6Network(t *testing.T) {
	for addr, want := range map[string]string{
		"192.0.2.7:80":           "192.0.2.7",
		"[::ffff:192.0.2.7]:80":  "192.0.2.7",
		"[2001:db8:1:2:3::4]:80": "2001:db8:1:2::/64",
	} {
		a, err := net.ResolveTCPAddr("tcp", addr)
		testutil.Must(t, err)
		if got := rlgrpc.ByPeer(peer.NewContext(t.Context(), &peer.Peer{Addr: a}), ""); got != want {
			t.Errorf("%s: %q, want %q", addr, got, want)
		}
	}
	unix := &net.UnixAddr{Name: "/run/x", Net: "unix"}
	if got := rlgrpc.ByPeer(peer.NewContext(t.Context(), &peer.Peer{Addr: unix}), ""); got != "" {
		t.Errorf("a Unix socket has the key %q, want none", got)
	}
}

// If the policy has on_unavailable: open, calls pass without FailOpen. There is no bucket, so there
// is no header metadata.
func TestOpenFallbackPassesWithoutHeaders(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := rltest.New(t, "name: public\nlimits: [{rate: 2, per: 1s}]\non_unavailable: open\n")
		c := serve(t, charging(s.Client(client.WithTimeout(100*time.Millisecond)), "public", byKey))
		header, err := check(t, c, "a")
		testutil.Must(t, err)
		wantHeader(t, header, "2", "1", "1")
		s.SetOutage(rltest.NoLeader)
		for range 5 {
			header, err := check(t, c, "a")
			testutil.Must(t, err)
			if len(header.Get("ratelimit-limit")) != 0 {
				t.Errorf("got %v, want no rate-limit headers", header)
			}
		}
	})
}

func TestCallsWithoutAValidKeyAreAnonymous(t *testing.T) {
	s := rltest.New(t, "name: api\nlimits: [{rate: 100, per: 1s}]\nanonymous: {limits: [{rate: 5, per: 1s}]}\n")
	customer := func(ctx context.Context, _ string) string {
		return map[string]string{"k1": "ann"}[metadata.ValueFromIncomingContext(ctx, "x-customer")[0]]
	}
	address := func(context.Context, string) string { return "192.0.2.7" }
	c := serve(t, charging(s.Client(), "api", rlgrpc.WithKey(customer), rlgrpc.WithAnonymous(address)))
	for key, limit := range map[string]string{"k1": "100", "wrong": "5"} {
		header, err := check(t, c, key)
		testutil.Must(t, err)
		if got := header.Get("ratelimit-limit"); len(got) != 1 || got[0] != limit {
			t.Errorf("%s has the limit %q, want %s", key, got, limit)
		}
	}
}

func TestExpiredCallDoesNotFailOpen(t *testing.T) {
	s := rltest.New(t, policies)
	key := rlgrpc.WithKey(func(context.Context, string) string { return "k" })
	ctx, cancel := context.WithTimeout(t.Context(), 0)
	defer cancel()
	for name, i := range map[string]*rlgrpc.Interceptor{
		"FailOpen":     charging(s.Client(), "api", key, rlgrpc.FailOpen()),
		"failure rule": charging(s.Client(client.WithUnavailable(client.Open)), "api", key),
	} {
		serve := func(context.Context, any) (any, error) { return "served", nil }
		_, err := i.Unary(ctx, nil, &grpc.UnaryServerInfo{}, serve)
		testutil.Equal(t, name, status.Code(err), codes.DeadlineExceeded)
	}
}

func TestAnObserverSeesACallThatFailsOpen(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := rltest.New(t, policies)
		outcomes := make(chan client.Outcome, 3)
		c := s.Client(client.WithObserver(func(_ context.Context, o client.Outcome) { outcomes <- o }))
		service := serve(t, charging(c, "api", byKey, rlgrpc.FailOpen()))
		for _, outage := range []rltest.Outage{rltest.Healthy, rltest.NoLeader} {
			s.SetOutage(outage)
			_, err := check(t, service, "k")
			testutil.Must(t, err)
			testutil.Equal(t, "the outcomes", len(outcomes), 1)
			testutil.Equal(t, "it failed open", (<-outcomes).FailedOpen, outage == rltest.NoLeader)
		}
	})
}

func TestALateChargeIsRefundedUnlessTheCallWasServed(t *testing.T) {
	for name, tc := range map[string]struct {
		options []rlgrpc.Option
		code    codes.Code
		left    int64
	}{
		"rejected": {nil, codes.Unavailable, 8},
		"FailOpen": {[]rlgrpc.Option{rlgrpc.FailOpen()}, codes.OK, 7},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := rltest.New(t, "{name: api, limits: [{algorithm: fixed_window, rate: 9, per: month, keep: 1}]}")
				service := serve(t, charging(s.Client(), "api", append(tc.options, byKey)...))
				_, err := check(t, service, "k")
				testutil.Must(t, err)
				s.SetOutage(rltest.NoAnswer)
				_, err = check(t, service, "k")
				testutil.Equal(t, "the code", status.Code(err), tc.code)
				s.SetOutage(rltest.Healthy)
				time.Sleep(time.Second)
				state, err := s.Client().Peek(t.Context(), "api", "k")
				testutil.Must(t, err)
				testutil.Equal(t, "the balance", state.Remaining, tc.left)
			})
		})
	}
}
