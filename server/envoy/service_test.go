package envoy

import (
	"context"
	"fmt"
	"net"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	discovery "github.com/envoyproxy/go-control-plane/envoy/service/discovery/v3"
	"github.com/envoyproxy/go-control-plane/pkg/cache/types"
	"github.com/envoyproxy/go-control-plane/pkg/cache/v3"
	xds "github.com/envoyproxy/go-control-plane/pkg/server/v3"
	conf "github.com/envoyproxy/go-control-plane/ratelimit/config/ratelimit/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"

	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/server/envoy/rules"
)

func shopConfig(key string, limit int) string {
	return "{domain: shop, descriptors: [{key: " + key + ", " + hourly(limit) + "}]}"
}

func TestAConfigMapIsReloadedAndCountsSurvive(t *testing.T) {
	f := start(t, "{}", vars{"LOG_FORMAT": "json", "MERGE_DOMAIN_CONFIG": "true", "RUNTIME_IGNOREDOTFILES": "false"})
	f.await(f.log, `"level":"error","@message":"Error loading new configuration: shop.yaml: descriptor has empty key"`)
	f.await(f.fetcher(f.http+"/healthcheck"), "500 no rules are loaded: shop.yaml: descriptor has empty key")
	f.wantResponse("a=1", "no rate limit configuration loaded")

	// Kubernetes mounts a ConfigMap as links into ..data, which links to the current version.
	f.write("v1/config/sub/more", shopConfig("b", 7))
	f.write("v1/config/..1/shop.yaml", shopConfig("a", 1))
	f.link("..1", "v1/config/..data")
	f.link("..data/shop.yaml", "v1/config/shop.yaml")
	f.await(f.fetcher(f.debug+"/rlconfig"),
		"shop.a: unit=HOUR requests_per_unit=1, shadow_mode: false, quota_mode: false\nshop.b: ")
	f.wantResponse("a=1,+5", "OVER_LIMIT !0/1")

	f.write("v1/config/..2/shop.yaml", shopConfig("a", 9))
	f.link("..2", "v1/config/..data")
	f.await(f.fetcher(f.debug+"/rlconfig"), "requests_per_unit=9")

	// An invalid file leaves the old rules in force.
	f.write("v1/config/.bad", "")
	f.await(f.log, ".bad: config file cannot have empty domain")
	f.wantResponse("a=1", "OK 3/9")
	f.wantHealth("200 OK")
}

func TestTheServiceIsUnhealthyUntilItHasRules(t *testing.T) {
	for _, watchRoot := range []string{"true", "false"} {
		t.Run("RUNTIME_WATCH_ROOT="+watchRoot, func(t *testing.T) {
			t.Parallel()
			f := start(t, "", vars{"RUNTIME_SUBDIRECTORY": "later", "RUNTIME_WATCH_ROOT": watchRoot})
			health := f.fetcher(f.http + "/healthcheck")
			f.wantHealth("500 no rules are loaded: ", "no such file", "RUNTIME_ROOT")
			testutil.Must(t, os.MkdirAll(f.dir+"/v1/later/config", 0o700))
			f.await(health, "has no files")
			f.write("v1/later/config/shop.yaml", "{domain: shop, descriptors: [{key: a, unit: hour}]}")
			f.await(health, "500 no rules are loaded: shop.yaml:1: unit is ignored here")
			f.write("v1/later/config/shop.yaml", shopConfig("a", 1))
			f.await(health, "200 OK")

			// Whatever fills the directory may not be done yet.
			f.write("v1/later/config/more.yaml", "{domain: more, descriptors: [{key: b, policy: plan}]}")
			f.await(f.fetcher(f.debug+"/rlconfig"), "more.b")
			f.wantResponse("a=1 a=1", "OVER_LIMIT 0/1 !0/1")
		})
	}
}

func TestAnEmptyDirectoryCanBeAllowed(t *testing.T) {
	root := t.TempDir()
	f := start(t, "", vars{
		"RUNTIME_ROOT": root, "RUNTIME_APPDIRECTORY": ".", "RUNTIME_WATCH_ROOT": "true",
		"HEALTHY_WITH_AT_LEAST_ONE_CONFIG_LOADED": "false",
	})
	f.wantHealth("200 OK")
	f.wantResponse("a=1", "OK 0/0")
	testutil.Must(t, os.WriteFile(root+"/shop.yaml", []byte(shopConfig("a", 1)), 0o600))
	f.await(f.fetcher(f.debug+"/rlconfig"), "shop.a")
}

func TestAMissingPolicyIsReportedWhenItsRuleIsLoaded(t *testing.T) {
	f := start(t, "{key: a, policy: plan}, {key: b, descriptors: [{key: c, policy: typo}]}", nil)
	f.await(f.log, "rule=shop.b.c policy=typo")
	f.write("v1/config/more.yaml", "{domain: more, descriptors: [{key: d, policy: later}]}")
	f.await(f.log, "rule=more.d policy=later")
	if strings.Contains(f.log(), "policy=plan") {
		t.Errorf("the log warns about a policy that exists:\n%s", f.log())
	}
}

func TestANewRootIsLoadedUnlessItIsEmpty(t *testing.T) {
	socket := t.TempDir() + "/s"
	crashed, err := net.ListenUnix("unix", &net.UnixAddr{Name: socket}) // its file must not block the next start
	testutil.Must(t, err)
	crashed.SetUnlinkOnClose(false)
	crashed.Close()
	f := start(t, "{key: a, "+hourly(0)+"}", vars{
		"RUNTIME_WATCH_ROOT":                      "",
		"RUNTIME_IGNOREDOTFILES":                  "1",
		"HEALTHY_WITH_AT_LEAST_ONE_CONFIG_LOADED": "1",
		"GRPC_UDS": socket,
	})
	f.dial("unix://"+socket, grpc.WithTransportCredentials(insecure.NewCredentials()))
	health := func() string {
		request := &healthpb.HealthCheckRequest{Service: "ratelimit"}
		resp, _ := healthpb.NewHealthClient(f.conn).Check(t.Context(), request)
		return "is " + resp.GetStatus().String()
	}
	f.await(health, "is SERVING")
	f.write("v2/config/.hidden", "")
	f.link("v2", "current")
	f.await(f.log, "has no files")
	testutil.Equal(t, "the health", health(), "is SERVING")
	f.wantResponse("a=1", "OVER_LIMIT !0/0")

	f.write("v3/config/shop.yaml", shopConfig("a", 7))
	f.link("v3", "current")
	f.await(f.fetcher(f.debug+"/rlconfig"), "requests_per_unit=7")
}

// controlPlane is an xDS server, built from the same library as Envoy Gateway's.
type controlPlane struct {
	t         *testing.T
	snapshots cache.SnapshotCache
	last      atomic.Pointer[discovery.DiscoveryRequest]
	requests  atomic.Int64
}

// publish replaces the configuration. Its version is the limit.
func (p *controlPlane) publish(limit uint32, unit conf.RateLimitUnit) {
	rule := &conf.RateLimitDescriptor{Key: "a", RateLimit: &conf.RateLimitPolicy{Unit: unit, RequestsPerUnit: limit}}
	rule.ProtoReflect().SetUnknown([]byte{7 << 3, 1}) // quota_mode: true
	config := &conf.RateLimitConfig{Name: "web", Domain: "shop", Descriptors: []*conf.RateLimitDescriptor{rule}}
	s, err := cache.NewSnapshot(fmt.Sprint(limit), map[string][]types.Resource{rules.TypeURL: {config}})
	testutil.Must(p.t, err)
	testutil.Must(p.t, p.snapshots.SetSnapshot(p.t.Context(), "envoy-ratelimit", s))
}

// lastAck returns the version that the service has accepted, and why it has rejected a newer one.
func (p *controlPlane) lastAck() string {
	return "version " + p.last.Load().GetVersionInfo() + ", " + p.last.Load().GetErrorDetail().GetMessage()
}

func (p *controlPlane) serve(socket string, creds credentials.TransportCredentials) (stop func()) {
	l, err := net.Listen("unix", socket)
	testutil.Must(p.t, err)
	server := grpc.NewServer(grpc.Creds(creds))
	callbacks := xds.CallbackFuncs{StreamRequestFunc: func(_ context.Context, _ int64, r *discovery.DiscoveryRequest) error {
		p.last.Store(r)
		p.requests.Add(1)
		return nil
	}}
	discovery.RegisterAggregatedDiscoveryServiceServer(server, xds.NewServer(p.t.Context(), p.snapshots, callbacks))
	go server.Serve(l)
	return server.Stop
}

func TestRulesFollowTheXDSServer(t *testing.T) {
	dir, mutual := createCerts(t, "gateway", "ratelimit")
	plane := &controlPlane{t: t, snapshots: cache.NewSnapshotCache(false, cache.IDHash{}, nil)}
	stop := plane.serve(dir+"xds", mutual("gateway", ""))
	f := start(t, "", vars{
		"CONFIG_TYPE":                       "GRPC_XDS_SOTW",
		"CONFIG_GRPC_XDS_SERVER_URL":        "unix://" + dir + "xds",
		"CONFIG_GRPC_XDS_NODE_ID":           "envoy-ratelimit",
		"CONFIG_GRPC_XDS_SERVER_USE_TLS":    "true",
		"CONFIG_GRPC_XDS_SERVER_TLS_CACERT": dir + "ca/ca.crt",
		"CONFIG_GRPC_XDS_SERVER_TLS_SAN":    "gateway",
		"CONFIG_GRPC_XDS_CLIENT_TLS_CERT":   dir + "ratelimit/tls.crt",
		"CONFIG_GRPC_XDS_CLIENT_TLS_KEY":    dir + "ratelimit/tls.key",
		"CONFIG_GRPC_XDS_NODE_METADATA":     "zone=west", "XDS_CLIENT_BACKOFF_MAX_INTERVAL": "100ms",
	})
	f.await(func() string { return plane.last.Load().GetNode().String() }, "west")
	f.await(f.fetcher(f.http+"/healthcheck"), "connection refused")

	// The ports open with the first configuration.
	const year = 6 // the unit's number on the wire
	plane.publish(5, year)
	f.await(f.fetcher(f.debug+"/rlconfig"), "unit=YEAR requests_per_unit=5, shadow_mode: false, quota_mode: true")
	f.wantResponse("a=1", "OK 4/5")

	// An invalid configuration is rejected, without a busy loop.
	began := time.Now()
	plane.publish(6, conf.RateLimitUnit_UNKNOWN)
	f.await(plane.lastAck, "version 5, web: invalid rate limit unit 'UNKNOWN'")
	testutil.Eventually(t, "a second rejection", func() bool { return plane.requests.Load() >= 4 })
	if time.Since(began) < time.Second {
		t.Error("a rejected configuration was requested again at once")
	}
	plane.publish(7, year)
	f.await(plane.lastAck, "version 7")

	// The configuration survives an outage of the control plane.
	stop()
	f.await(f.log, "no connection to the xDS server")
	f.wantResponse("a=1", "OK 5/7")
	plane.publish(8, year)
	defer plane.serve(dir+"xds", mutual("gateway", ""))()
	f.await(plane.lastAck, "version 8")
	f.wantResponse("a=1", "OK 5/8")
}

// Envoy Gateway sends no resources until somebody defines a limit, and restarts an unhealthy service.
func TestXDSMaySendNoRulesButNotInvalidOnes(t *testing.T) {
	socket := t.TempDir() + "/xds"
	plane := &controlPlane{t: t, snapshots: cache.NewSnapshotCache(false, cache.IDHash{}, nil)}
	plane.publish(5, conf.RateLimitUnit_UNKNOWN)
	defer plane.serve(socket, insecure.NewCredentials())()
	f := start(t, "", vars{
		"CONFIG_TYPE": "GRPC_XDS_SOTW", "CONFIG_GRPC_XDS_SERVER_URL": "unix://" + socket,
		"CONFIG_GRPC_XDS_NODE_ID": "envoy-ratelimit",
	})
	f.wantHealth("500 no rules are loaded: web: invalid rate limit unit")

	empty, err := cache.NewSnapshot("empty", map[string][]types.Resource{rules.TypeURL: nil})
	testutil.Must(t, err)
	testutil.Must(t, plane.snapshots.SetSnapshot(t.Context(), "envoy-ratelimit", empty))
	f.await(f.fetcher(f.http+"/healthcheck"), "200 OK")
}

func TestAForcedStartDoesNotWaitForXDS(t *testing.T) {
	f := start(t, "", vars{"CONFIG_TYPE": "GRPC_XDS_SOTW", "FORCE_START_WITHOUT_INITIAL_CONFIG": "true"})
	f.await(f.fetcher(f.http+"/healthcheck"), "200 OK")
}

func TestHealthChecksFailWhileTheClusterRefusesTheService(t *testing.T) {
	t.Parallel()
	f := start(t, "", nil)
	health := f.fetcher(f.http + "/healthcheck")
	f.refused.Store(true)
	f.await(health, "500 this process has no access")
	f.refused.Store(false)
	f.await(health, "200 OK")
}
