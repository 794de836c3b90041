// Package envoy implements Envoy's rate-limit service (RLS), with the same settings, ports and responses as
// envoyproxy/ratelimit. It stores its counts in an [adapter.Store]. Start reading in decide.go.
package envoy

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"runtime/debug"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	rls "github.com/envoyproxy/go-control-plane/envoy/service/ratelimit/v3"
	"go.opentelemetry.io/otel/attribute"
	sdk "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/trace"
	"golang.org/x/time/rate"
	"google.golang.org/grpc/health"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/pipeline/adapter"
	"github.com/rlstore/rlstore/internal/pipeline/localdecide"
	"github.com/rlstore/rlstore/internal/security/access"
	"github.com/rlstore/rlstore/internal/util/clientip"
	"github.com/rlstore/rlstore/internal/util/poll"
	"github.com/rlstore/rlstore/internal/wire"
	"github.com/rlstore/rlstore/observe/tracing"
	"github.com/rlstore/rlstore/observe/tracing/otlp"
	"github.com/rlstore/rlstore/server/envoy/rules"
	"github.com/rlstore/rlstore/server/envoy/stats"
)

// proxy is the identity of a call with this context. The ports have no access tokens, and the rules say which
// policies a call uses. So it has the take role in all namespaces.
type proxy struct{ context.Context }

func (p proxy) Caller() api.Caller {
	if from, ok := peer.FromContext(p); ok {
		return api.Caller{Address: clientip.Key(clientip.Parse(from.Addr.String()))}
	}
	return api.Caller{}
}

func (proxy) AdmitRole(role api.Role) *api.Problem {
	return access.CheckRole(&api.Token{Name: "Envoy", Role: api.RoleTake}, role, access.Namespaced)
}

func (proxy) AdmitPolicy(string) error { return nil }

// service answers Envoy's calls on all ports.
type service struct {
	*Settings
	store         adapter.Store
	config        atomic.Pointer[rules.Config] // nil until a valid configuration is loaded
	configChanged chan struct{}                // signals that checkPolicies has not seen config yet
	stats         *stats.Stats
	health        *health.Server
	started       time.Time
	denials       localdecide.Denials[adapter.Result]
	checks        knownChecks
	healthMu      sync.Mutex            // held in updateHealth
	rejection     atomic.Pointer[error] // why a remote cluster rejects the service; nil if it doesn't
	loadError     atomic.Pointer[error] // why the last rejected configuration was invalid
	tracer        trace.TracerProvider  // may be nil
	logThrottle   rate.Sometimes        // throttles errors that every request would log

	openReports                     atomic.Int64 // see cancel.go
	repeating                       sync.WaitGroup
	cancels                         *rate.Limiter
	reportLog, cancelLog, budgetLog rate.Sometimes
}

// Run serves until ctx ends and the calls in progress have finished.
func Run(ctx context.Context, settings *Settings, store adapter.Store) error {
	tracer, stopTracer := otlp.Open(settings.traceProtocol, settings.traceAttributes, settings.Log,
		sdk.WithSampler(sdk.ParentBased(sdk.TraceIDRatioBased(settings.traceSampleRate))))
	defer stopTracer()
	s := &service{
		Settings: settings, store: store, stats: stats.New(settings.sink), health: health.NewServer(), tracer: tracer,
		configChanged: make(chan struct{}, 1), logThrottle: rate.Sometimes{Interval: 10 * time.Second},
		started: time.Now(), cancels: rate.NewLimiter(1, usualCancels),
		reportLog: rate.Sometimes{Interval: time.Minute},
		cancelLog: rate.Sometimes{Interval: time.Minute},
		budgetLog: rate.Sometimes{Interval: 10 * time.Minute},
	}
	s.updateHealth()
	for _, warning := range s.Warnings {
		s.Log.Warn(warning)
	}
	if s.ignoredBackend != "" {
		s.Log.Warn(s.ignoredBackend + " is ignored, so services with the same domain share their counts if they use " +
			"the same cluster. To keep them apart, give each its own CACHE_KEY_PREFIX")
	}
	// Create these counters now, or an alert would miss their first increase.
	s.stats.Add(serviceStats, "config_load_error", 0)
	s.stats.Add(callStats, "service_error", 0)
	s.stats.Add(callStats, "redis_error", 0)

	var background sync.WaitGroup
	defer background.Wait()
	running, stop := context.WithCancel(context.Background()) // outlives ctx, so the last calls are counted
	defer stop()
	background.Go(func() { s.stats.Run(running, s.flushInterval, s.Log) })
	firstConfig, configArrived := context.WithCancel(ctx)
	defer configArrived()
	background.Go(func() {
		s.source.Watch(running, s.Log, func(docs []rules.Document, err error) error {
			defer configArrived()
			return s.loadConfig(docs, err)
		})
	})
	if !s.startWithoutConfig {
		<-firstConfig.Done()
	}
	s.awaitCluster(ctx)
	if ctx.Err() != nil {
		return nil
	}
	background.Go(func() { s.checkPolicies(running) })
	background.Go(func() { poll.Every(running, refreshChecksEvery, s.refreshChecks) })
	if remote, ok := store.(adapter.AccessChecker); ok {
		background.Go(func() { adapter.WatchAccess(running, remote, s.setRejection) })
	}
	defer s.repeating.Wait()
	return s.serve(ctx)
}

// awaitCluster waits until the cluster responds. A wrong address or access token must stall the rollout, because Envoy
// allows everything while it gets errors.
func (s *service) awaitCluster(ctx context.Context) {
	policy := wire.ExternalName(wire.EnvoyPolicy, wire.Limit{Rate: 1, PerNS: int64(time.Second), Burst: 1})
	_ = poll.Until(ctx, time.Second, func() bool {
		err := s.probe(ctx, policy)
		if remote, ok := s.store.(adapter.AccessChecker); ok && err == nil {
			err = remote.CheckAccess(ctx)
		}
		if err != nil && ctx.Err() == nil {
			s.logThrottle.Do(func() {
				s.Log.Error("the ports stay closed until the cluster is available; "+
					"check RLSTORE_ENDPOINTS, RLSTORE_TOKEN and RLSTORE_TLS_CA", "error", err)
			})
		}
		return err == nil
	})
}

// checkPolicies warns if a new configuration names a policy that doesn't exist. Otherwise, nobody would notice
// until a request failed.
func (s *service) checkPolicies(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-s.configChanged:
		}
		for _, r := range s.config.Load().Rules() {
			if r.Policy == "" {
				continue
			}
			if hasCode(s.probe(ctx, r.Policy), api.UnknownPolicy) {
				s.Log.Warn("a rule names a policy that doesn't exist, so Envoy may allow what no other rule denies",
					"rule", r.Path, "policy", r.Policy)
			}
		}
	}
}

// probe returns an error if the cluster can't decide takes for a policy.
func (s *service) probe(ctx context.Context, policy string) error {
	peek := adapter.Request{Policy: policy, Op: wire.Op{Kind: wire.Peek, Key: "probe"}}
	return s.store.Decide(ctx, proxy{ctx}, []adapter.Request{peek})[0].Err
}

// loadConfig activates a new configuration, or keeps the old one if it is invalid. It is a [rules.Loader].
func (s *service) loadConfig(docs []rules.Document, err error) error {
	warnings, voided := rules.Lint(docs)
	for _, w := range warnings {
		s.Log.Warn("a rule may not do what you expect", "file", w.File, "line", w.Line, "reason", w.Text)
	}
	var config rules.Config
	err = cmp.Or(err, voided)
	if err == nil {
		config, err = rules.Build(docs, s.options)
	}
	if err != nil {
		s.Log.Error("Error loading new configuration: " + err.Error())
		s.stats.Add(serviceStats, "config_load_error", 1)
		s.loadError.Store(&err)
		s.updateHealth()
		return err
	}
	s.config.Store(&config)
	select {
	case s.configChanged <- struct{}{}:
	default:
	}
	s.updateHealth()
	s.Log.Info("loaded the configuration", "domains", len(config))
	s.stats.Add(serviceStats, "config_load_success", 1)
	return nil
}

// setRejection records why the cluster rejects the service, or that it accepts it again.
func (s *service) setRejection(rejection error) {
	if rejection == nil {
		s.rejection.Store(nil)
		s.Log.Info("the cluster accepts this process again")
	} else {
		s.rejection.Store(&rejection)
		s.Log.Error("health checks fail; check RLSTORE_TOKEN and RLSTORE_TLS_CA", "error", rejection)
	}
	s.updateHealth()
}

// healthError returns why the service is unhealthy, or nil. A failed reload keeps the old rules, so it passes.
func (s *service) healthError() error {
	config, loadError, rejection := s.config.Load(), s.loadError.Load(), s.rejection.Load()
	switch {
	case rejection != nil:
		return *rejection
	case config == nil && loadError != nil:
		return fmt.Errorf("no rules are loaded: %w", *loadError)
	case s.healthNeedsDomain && (config == nil || len(*config) == 0):
		return errors.New("no rules are loaded")
	}
	return nil
}

func (s *service) updateHealth() {
	s.healthMu.Lock()
	defer s.healthMu.Unlock()
	status := healthpb.HealthCheckResponse_SERVING
	if s.healthError() != nil {
		status = healthpb.HealthCheckResponse_NOT_SERVING
	}
	s.health.SetServingStatus("", status)
	s.health.SetServingStatus("ratelimit", status)
}

// ShouldRateLimit is the method that Envoy calls.
func (s *service) ShouldRateLimit(ctx context.Context, req *rls.RateLimitRequest) (*rls.RateLimitResponse, error) {
	s.stats.Add(grpcStats, "total_requests", 1)
	defer s.stats.ObserveSince(time.Now())
	defer s.adviseIfCanceled(ctx)
	return s.decideTraced(ctx, req, metadata.ValueFromIncomingContext(ctx, "traceparent"))
}

// decideTraced runs decide in a span. parents are the caller's traceparent headers.
func (s *service) decideTraced(
	ctx context.Context, req *rls.RateLimitRequest, parents []string,
) (resp *rls.RateLimitResponse, err error) {
	defer func() { // gRPC would end the process
		if p := recover(); p != nil {
			s.Log.Error("a call panicked", "panic", fmt.Sprint(p), "stack", string(debug.Stack()))
			err = api.NewProblem(api.Internal, "the service hit a bug; its log has details")
		}
	}()
	ctx, spans := tracing.Serve(ctx, s.tracer, "ShouldRateLimit Execution", strings.Join(parents, ","))
	resp, err = s.decide(ctx, req)
	if spans != nil {
		spans.End(err, attribute.String("domain", req.Domain), attribute.Stringer("code", resp.GetOverallCode()))
	}
	return resp, err
}
