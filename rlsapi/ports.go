package rlsapi

import (
	"context"
	"expvar"
	"fmt"
	"io"
	"io/fs"
	"net"
	"net/http"
	"net/http/pprof"
	"os"
	"strings"
	"time"

	rls "github.com/envoyproxy/go-control-plane/envoy/service/ratelimit/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/protobuf/encoding/protojson"

	"github.com/rlstore/rlstore/api"
)

// finishTimeout is how long calls may continue after a signal. Health watches never end by themselves.
const finishTimeout = 5 * time.Second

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
	rpc, failed := s.grpcServer(), make(chan error, 1+len(web))
	go func() { failed <- rpc.Serve(rpcListener) }()
	for i, server := range web {
		server.ReadTimeout, server.IdleTimeout = time.Minute, 5*time.Minute
		go func() { failed <- server.Serve(listeners[i]) }()
	}
	s.Log.Info("serving", "grpc", rpcListener.Addr().String(), "http", s.httpAddr, "debug", s.debugAddr)
	select {
	case <-ctx.Done():
	case err = <-failed:
	}

	s.health.Shutdown()
	ctx, cancel := context.WithTimeout(context.Background(), finishTimeout)
	defer cancel()
	context.AfterFunc(ctx, rpc.Stop)
	rpc.GracefulStop()
	for _, server := range web {
		if server.Shutdown(ctx) != nil {
			server.Close()
		}
	}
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
		grpc.NumStreamWorkers(128),         // they keep their stacks, which a new goroutine would grow for each call
		grpc.StaticConnWindowSize(1 << 20), // saves the pings that measure the bandwidth
	}
	if s.tls != nil {
		opts = append(opts, grpc.Creds(credentials.NewTLS(s.tls)))
	} else if s.grpcSocket == "" {
		s.Log.Warn("the gRPC port has no certificate, so anyone who can reach it can use up limits; see GRPC_SERVER_USE_TLS", "addr", s.grpcAddr)
	}
	server := grpc.NewServer(opts...)
	rls.RegisterRateLimitServiceServer(server, s)
	healthpb.RegisterHealthServer(server, s.health)
	return server
}

func (s *service) httpRoutes() http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("/json", func(w http.ResponseWriter, r *http.Request) {
		if err := s.serveJSON(w, r); err != nil {
			w.Header().Set("Rlstore-Error", fmt.Sprintf("%.300q", strings.Join(strings.Fields(err.Error()), " "))) // the body must stay the original's
			http.Error(w, "Bad Request", http.StatusBadRequest)
		}
	})
	mux.HandleFunc("/healthcheck", func(w http.ResponseWriter, r *http.Request) {
		if resp, _ := s.health.Check(r.Context(), &healthpb.HealthCheckRequest{}); resp.GetStatus() != healthpb.HealthCheckResponse_SERVING {
			w.WriteHeader(http.StatusInternalServerError)
			return
		}
		io.WriteString(w, "OK")
	})
	return mux
}

func (s *service) serveJSON(w http.ResponseWriter, r *http.Request) error {
	body, err := io.ReadAll(http.MaxBytesReader(w, r.Body, api.MaxBody))
	if err != nil {
		return err
	}
	var req rls.RateLimitRequest
	if err := protojson.Unmarshal(body, &req); err != nil {
		return err
	}
	resp, err := s.traced(r.Context(), &req, r.Header.Values("Traceparent"))
	if err != nil {
		return err
	}
	if body, err = protojson.Marshal(resp); err != nil {
		return err
	}
	w.Header().Set("Content-Type", "application/json")
	if resp.OverallCode == rls.RateLimitResponse_OVER_LIMIT {
		w.WriteHeader(http.StatusTooManyRequests)
	}
	w.Write(body)
	return nil
}

func (s *service) debugRoutes() http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("/{$}", func(w http.ResponseWriter, _ *http.Request) {
		io.WriteString(w, "/debug/pprof/: profiles\n/rlconfig: the limits in force\n/stats: counters\n")
	})
	mux.HandleFunc("/rlconfig", func(w http.ResponseWriter, _ *http.Request) {
		if config := s.config.Load(); config != nil {
			config.Print(w)
		}
	})
	mux.HandleFunc("/stats", func(w http.ResponseWriter, _ *http.Request) {
		expvar.Do(func(v expvar.KeyValue) { fmt.Fprintf(w, "%s: %s\n", v.Key, v.Value) })
		io.WriteString(w, s.stats.String())
	})
	mux.HandleFunc("/debug/pprof/", pprof.Index)
	mux.HandleFunc("/debug/pprof/profile", pprof.Profile)
	mux.HandleFunc("/debug/pprof/trace", pprof.Trace)
	return mux
}

func (s *service) serveMetrics(w http.ResponseWriter, r *http.Request) {
	if r.URL.Path != s.metricsPath {
		http.NotFound(w, r)
		return
	}
	_ = s.stats.Flush() // this sink can't fail
	s.metrics.ServeHTTP(w, r)
}
