package envoy

import (
	"context"
	"fmt"
	"io/fs"
	"net"
	"net/http"
	"os"
	"sync"
	"time"

	rls "github.com/envoyproxy/go-control-plane/envoy/service/ratelimit/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/encoding"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/peer"

	"github.com/rlstore/rlstore/limiter/fairshare"
)

// shutdownTimeout is how long calls may continue after a signal. Health watches never end by themselves.
const shutdownTimeout = 5 * time.Second

// serve runs all ports until ctx ends or one of them fails.
func (s *service) serve(ctx context.Context) error {
	web := []*http.Server{{Addr: s.httpAddr, Handler: s.httpRoutes()}, {Addr: s.debugAddr, Handler: s.debugRoutes()}}
	if s.metrics != nil {
		web = append(web, &http.Server{Addr: s.metricsAddr, Handler: http.HandlerFunc(s.serveMetrics)})
	}
	rpcListener, err := s.listenGRPC()
	if err != nil {
		return fmt.Errorf("cannot open the gRPC port: %w", err)
	}
	defer rpcListener.Close()
	listeners := make([]net.Listener, len(web))
	for i, server := range web {
		if listeners[i], err = net.Listen("tcp", server.Addr); err != nil {
			return fmt.Errorf("%w; check PORT, DEBUG_PORT and PROMETHEUS_ADDR", err)
		}
		defer listeners[i].Close()
	}
	rpc := s.grpcServer()
	failed := make(chan error, 1+len(web))
	limit := fairshare.LimitConns(nil, s.Log)
	// A gRPC connection never counts as idle: Envoy keeps only a few, and expects a GOAWAY before one ends.
	go func() { failed <- rpc.Serve(limit(rpcListener)) }()
	for i, server := range web {
		server.ReadTimeout = time.Minute
		server.IdleTimeout = 5 * time.Minute
		server.ConnContext = func(ctx context.Context, c net.Conn) context.Context {
			return peer.NewContext(ctx, &peer.Peer{Addr: c.RemoteAddr()})
		}
		fairshare.TrackIdle(server)
		go func() { failed <- server.Serve(limit(listeners[i])) }()
	}
	s.Log.Info("serving", "grpc", rpcListener.Addr().String(), "http", s.httpAddr, "debug", s.debugAddr)
	select {
	case <-ctx.Done():
	case err = <-failed:
	}

	s.health.Shutdown()
	ctx, cancel := context.WithTimeout(context.Background(), shutdownTimeout)
	defer cancel()
	context.AfterFunc(ctx, rpc.Stop)
	var stopping sync.WaitGroup // stop all ports at once, so that a slow one doesn't use up the others' time
	stopping.Go(rpc.GracefulStop)
	for _, server := range web {
		stopping.Go(func() {
			if server.Shutdown(ctx) != nil {
				server.Close()
			}
		})
	}
	stopping.Wait()
	return err
}

func (s *service) listenGRPC() (net.Listener, error) {
	if s.grpcSocket == "" {
		return net.Listen("tcp", s.grpcAddr)
	}
	if old, err := os.Lstat(s.grpcSocket); err == nil && old.Mode().Type() == fs.ModeSocket {
		os.Remove(s.grpcSocket) // left by a crash
	}
	return net.Listen("unix", s.grpcSocket)
}

func (s *service) grpcServer() *grpc.Server {
	opts := []grpc.ServerOption{
		grpc.KeepaliveParams(s.keepalive),
		grpc.ForceServerCodecV2(lenientCodec{encoding.GetCodecV2("proto")}),
		grpc.NumStreamWorkers(128),         // workers reuse their stacks instead of growing one per call
		grpc.StaticConnWindowSize(1 << 20), // saves the pings that measure the bandwidth
	}
	if s.tls != nil {
		opts = append(opts, grpc.Creds(credentials.NewTLS(s.tls)))
	} else if s.grpcSocket == "" {
		s.Log.Warn("the gRPC port has no certificate, so anyone who can reach it can use up limits; "+
			"see GRPC_SERVER_USE_TLS", "addr", s.grpcAddr)
	}
	server := grpc.NewServer(opts...)
	rls.RegisterRateLimitServiceServer(server, s)
	healthpb.RegisterHealthServer(server, s.health)
	return server
}
