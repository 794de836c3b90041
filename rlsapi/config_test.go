package rlsapi

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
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

	"github.com/rlstore/rlstore/certs"
	"github.com/rlstore/rlstore/rlsapi/rules"
)

func TestBadSettingsAreNamed(t *testing.T) {
	for name, value := range (vars{
		"GRPC_PORT": "x", "SHADOW_MODE": "yes", "STATS_FLUSH_INTERVAL": "10", "EXTRA_TAGS": "a", "CONFIG_TYPE": "file", "LOG_LEVEL": "loud", "USE_PROMETHEUS": "true",
	}) {
		if _, err := ReadSettings(func(n string) string { return vars{name: value}[n] }, io.Discard); err == nil || !strings.Contains(err.Error(), name) {
			t.Errorf("%s=%s: %v", name, value, err)
		}
	}
}

func shop(key string, limit int) string {
	return "{domain: shop, descriptors: [{key: " + key + ", " + hourly(limit) + "}]}"
}

func TestAConfigMapIsReloadedAndCountsSurvive(t *testing.T) {
	w := start(t, "{}", vars{"LOG_FORMAT": "json", "MERGE_DOMAIN_CONFIG": "true", "RUNTIME_IGNOREDOTFILES": "false"})
	w.await(w.log, `"level":"error","@message":"Error loading new configuration: shop.yaml: descriptor has empty key"`)
	w.await(w.page("18080/healthcheck"), "200 OK")
	w.play("a=1 -> no rate limit configuration loaded")

	w.write("v1/config/sub/more", shop("b", 7))
	w.write("v1/config/..1/shop.yaml", shop("a", 1))
	w.link("..1", "v1/config/..data")
	w.link("..data/shop.yaml", "v1/config/shop.yaml")
	w.await(w.page("16070/rlconfig"), "shop.a: unit=HOUR requests_per_unit=1, shadow_mode: false, quota_mode: false\nshop.b: ")
	w.play("a=1,+5 -> OVER_LIMIT !0/1")

	w.write("v1/config/..2/shop.yaml", shop("a", 9))
	w.link("..2", "v1/config/..data")
	w.await(w.page("16070/rlconfig"), "requests_per_unit=9")
	w.write("v1/config/.bad", "")
	w.await(w.log, ".bad: config file cannot have empty domain")
	w.play("a=1 -> OK 3/9")
}

func TestANewRootIsLoadedAndHealthFollows(t *testing.T) {
	socket := t.TempDir() + "/s"
	w := start(t, "{key: a, "+hourly(0)+"}", vars{"RUNTIME_WATCH_ROOT": "", "RUNTIME_IGNOREDOTFILES": "1", "HEALTHY_WITH_AT_LEAST_ONE_CONFIG_LOADED": "1", "GRPC_UDS": socket})
	w.dial("unix://"+socket, grpc.WithTransportCredentials(insecure.NewCredentials()))
	health := func() string {
		resp, _ := healthpb.NewHealthClient(w.conn).Check(t.Context(), &healthpb.HealthCheckRequest{Service: "ratelimit"})
		return "is " + resp.GetStatus().String()
	}
	w.await(health, "is SERVING")
	w.write("v2/config/.hidden", "")
	w.link("v2", "current")
	w.await(health, "is NOT_SERVING")
	w.await(w.page("18080/healthcheck"), "500")
	w.play("a=1 -> OK 0/0")
}

// certify creates a CA and a certificate for each name. mutual returns a configuration for both sides.
func certify(t *testing.T, names ...string) (dir string, mutual func(own, peer string) credentials.TransportCredentials) {
	dir = t.TempDir() + "/"
	must(t, certs.CreateCA(dir))
	for _, name := range names {
		must(t, certs.CreateNode(dir, name, "test", []string{name}))
	}
	return dir, func(own, peer string) credentials.TransportCredentials {
		cert, errCert := tls.LoadX509KeyPair(dir+own+"/tls.crt", dir+own+"/tls.key")
		ca, err := os.ReadFile(dir + "ca/ca.crt")
		must(t, errors.Join(errCert, err))
		pool := x509.NewCertPool()
		pool.AppendCertsFromPEM(ca)
		return credentials.NewTLS(&tls.Config{
			Certificates: []tls.Certificate{cert}, RootCAs: pool, ClientCAs: pool, ServerName: peer, ClientAuth: tls.RequireAndVerifyClientCert,
		})
	}
}

func TestTLSChecksClientsAndReloads(t *testing.T) {
	dir, mutual := certify(t, "old", "new", "envoy", "stranger")
	w := start(t, "", vars{
		"GRPC_SERVER_USE_TLS": "1", "GRPC_SERVER_TLS_CERT": dir + "old/tls.crt", "GRPC_SERVER_TLS_KEY": dir + "old/tls.key",
		"GRPC_CLIENT_TLS_CACERT": dir + "ca/ca.crt", "GRPC_CLIENT_TLS_SAN": "envoy",
	})
	call := func(own, peer string) error {
		w.dial(w.env["HOST"]+":18081", grpc.WithTransportCredentials(mutual(own, peer)))
		_, err := w.ask("a=1")
		return err
	}
	if call("stranger", "old") == nil {
		t.Error("a client with another name was served")
	}
	must(t, os.RemoveAll(dir+"old"))
	must(t, call("envoy", "old"))
	must(t, os.Rename(dir+"new", dir+"old"))
	must(t, call("envoy", "new"))
}

// The control plane is built from the same library as Envoy Gateway's.
func TestXDS(t *testing.T) {
	dir, mutual := certify(t, "gateway", "ratelimit")
	snapshots := cache.NewSnapshotCache(false, cache.IDHash{}, nil)
	publish := func(limit uint32, unit conf.RateLimitUnit) {
		rule := &conf.RateLimitDescriptor{Key: "a", RateLimit: &conf.RateLimitPolicy{Unit: unit, RequestsPerUnit: limit}}
		rule.ProtoReflect().SetUnknown([]byte{7 << 3, 1})
		s, err := cache.NewSnapshot(fmt.Sprint(limit), map[string][]types.Resource{
			rules.TypeURL: {&conf.RateLimitConfig{Name: "web", Domain: "shop", Descriptors: []*conf.RateLimitDescriptor{rule}}},
		})
		must(t, err)
		must(t, snapshots.SetSnapshot(t.Context(), "envoy-ratelimit", s))
	}
	var last atomic.Pointer[discovery.DiscoveryRequest]
	var requests atomic.Int64
	told := func() string {
		return "version " + last.Load().GetVersionInfo() + ", " + last.Load().GetErrorDetail().GetMessage()
	}
	serve := func() (stop func()) {
		l, err := net.Listen("unix", dir+"xds")
		must(t, err)
		server := grpc.NewServer(grpc.Creds(mutual("gateway", "")))
		discovery.RegisterAggregatedDiscoveryServiceServer(server, xds.NewServer(t.Context(), snapshots, xds.CallbackFuncs{
			StreamRequestFunc: func(_ int64, r *discovery.DiscoveryRequest) error { last.Store(r); requests.Add(1); return nil },
		}))
		go server.Serve(l)
		return server.Stop
	}
	stop := serve()
	w := start(t, "", vars{
		"CONFIG_TYPE": "GRPC_XDS_SOTW", "CONFIG_GRPC_XDS_SERVER_URL": "unix://" + dir + "xds", "CONFIG_GRPC_XDS_NODE_ID": "envoy-ratelimit",
		"CONFIG_GRPC_XDS_SERVER_USE_TLS": "true", "CONFIG_GRPC_XDS_SERVER_TLS_CACERT": dir + "ca/ca.crt", "CONFIG_GRPC_XDS_SERVER_TLS_SAN": "gateway",
		"CONFIG_GRPC_XDS_CLIENT_TLS_CERT": dir + "ratelimit/tls.crt", "CONFIG_GRPC_XDS_CLIENT_TLS_KEY": dir + "ratelimit/tls.key",
		"CONFIG_GRPC_XDS_NODE_METADATA": "zone=west", "XDS_CLIENT_BACKOFF_MAX_INTERVAL": "100ms",
	})
	w.await(func() string { return last.Load().GetNode().String() }, "west")
	w.await(w.page("18080/healthcheck"), "connection refused")
	publish(5, 6)
	w.await(w.page("16070/rlconfig"), "unit=YEAR requests_per_unit=5, shadow_mode: false, quota_mode: true")
	w.play("a=1 -> OK 4/5")

	began := time.Now()
	publish(6, 0)
	w.await(told, "version 5, web: invalid rate limit unit 'UNKNOWN'")
	w.await(func() string { return fmt.Sprint(requests.Load() >= 4) }, "true")
	if time.Since(began) < time.Second {
		t.Error("a rejected configuration was requested again at once")
	}
	publish(7, 6)
	w.await(told, "version 7")

	stop()
	w.await(w.log, "no connection to the xDS server")
	w.play("a=1 -> OK 5/7")
	publish(8, 6)
	defer serve()()
	w.await(told, "version 8")
	w.play("a=1 -> OK 5/8")

	forced := start(t, "", vars{"CONFIG_TYPE": "GRPC_XDS_SOTW", "FORCE_START_WITHOUT_INITIAL_CONFIG": "true"})
	forced.await(forced.page("18080/healthcheck"), "200 OK")
}
