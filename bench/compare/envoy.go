package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"

	common "github.com/envoyproxy/go-control-plane/envoy/extensions/common/ratelimit/v3"
	rls "github.com/envoyproxy/go-control-plane/envoy/service/ratelimit/v3"
	"google.golang.org/grpc"
	grpctls "google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/rlstore/rlstore/cluster-test/process"
)

func (r *run) driveEnvoy(ctx context.Context, name string, s *servers) error {
	addr := process.FreeAddr()
	dir, err := r.newDir("envoy")
	if err != nil {
		return err
	}
	env, err := configureEnvoy(dir, addr)
	if err != nil {
		return err
	}
	command := []string{"RLSTORE_ENDPOINTS=" + s.url, s.program, "ratelimit"}
	if err := r.start("env", slices.Concat(env, s.envoy, command)...); err != nil {
		return err
	}
	defer r.procs[len(r.procs)-1].Kill()
	conn, err := s.dialEnvoy(addr)
	if err != nil {
		return err
	}
	defer conn.Close()
	take := envoyTake(conn)
	if err := eventually(ctx, name, func() bool { ok, _ := take(ctx, "first"); return ok }); err != nil {
		return err
	}
	return r.drive(ctx, name, take, r.load(callers, 1))
}

// configureEnvoy writes the rules to dir, and returns the environment of a service that listens at addr.
func configureEnvoy(dir, addr string) (env []string, _ error) {
	config := fmt.Appendf(nil,
		"{domain: d, descriptors: [{key: k, rate_limit: {unit: second, requests_per_unit: %d}}]}", perSecond)
	env = []string{
		"RUNTIME_ROOT=" + dir, "RUNTIME_SUBDIRECTORY=r", "RUNTIME_WATCH_ROOT=false",
		"DISABLE_STATS=true", "PORT=0", "DEBUG_PORT=0", "GRPC_PORT=" + portOf(addr),
		"HOST=127.0.0.1", "DEBUG_HOST=127.0.0.1", "GRPC_HOST=127.0.0.1",
	}
	return env, errors.Join(os.MkdirAll(dir+"/r/config", 0o700), os.WriteFile(dir+"/r/config/d.yaml", config, 0o600))
}

func (s security) dialEnvoy(addr string) (*grpc.ClientConn, error) {
	transport := insecure.NewCredentials()
	if s.tls != nil {
		transport = grpctls.NewTLS(s.tls)
	}
	return grpc.NewClient(addr, grpc.WithTransportCredentials(transport), grpc.WithStaticConnWindowSize(1<<20))
}

func envoyTake(conn *grpc.ClientConn) single {
	service := rls.NewRateLimitServiceClient(conn)
	return func(ctx context.Context, key string) (bool, error) {
		entries := []*common.RateLimitDescriptor_Entry{{Key: "k", Value: key}}
		resp, err := service.ShouldRateLimit(ctx, &rls.RateLimitRequest{
			Domain: "d", Descriptors: []*common.RateLimitDescriptor{{Entries: entries}},
		})
		return err == nil && resp.Statuses[0].LimitRemaining > 0, err
	}
}
