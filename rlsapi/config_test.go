package rlsapi

import (
	"io"
	"strings"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
)

func TestBadSettingsAreNamed(t *testing.T) {
	for name, value := range (vars{
		"GRPC_PORT":            "x",
		"SHADOW_MODE":          "yes",
		"STATS_FLUSH_INTERVAL": "10",
		"EXTRA_TAGS":           "a",
		"CONFIG_TYPE":          "file",
		"LOG_LEVEL":            "loud",
		"USE_PROMETHEUS":       "true",
	}) {
		getenv := func(n string) string { return vars{name: value}[n] }
		if _, err := ReadSettings(getenv, io.Discard); err == nil || !strings.Contains(err.Error(), name) {
			t.Errorf("%s=%s: got %v, want an error that names the variable", name, value, err)
		}
	}
}

func shopConfig(key string, limit int) string {
	return "{domain: shop, descriptors: [{key: " + key + ", " + hourly(limit) + "}]}"
}

func TestAConfigMapIsReloadedAndCountsSurvive(t *testing.T) {
	f := start(t, "{}", vars{"LOG_FORMAT": "json", "MERGE_DOMAIN_CONFIG": "true", "RUNTIME_IGNOREDOTFILES": "false"})
	f.await(f.log, `"level":"error","@message":"Error loading new configuration: shop.yaml: descriptor has empty key"`)
	f.await(f.fetcher(httpPort+"/healthcheck"), "200 OK")
	f.play("a=1 -> no rate limit configuration loaded")

	// Kubernetes mounts a ConfigMap as links into ..data, which links to the current version.
	f.write("v1/config/sub/more", shopConfig("b", 7))
	f.write("v1/config/..1/shop.yaml", shopConfig("a", 1))
	f.link("..1", "v1/config/..data")
	f.link("..data/shop.yaml", "v1/config/shop.yaml")
	f.await(f.fetcher(debugPort+"/rlconfig"),
		"shop.a: unit=HOUR requests_per_unit=1, shadow_mode: false, quota_mode: false\nshop.b: ")
	f.play("a=1,+5 -> OVER_LIMIT !0/1")

	f.write("v1/config/..2/shop.yaml", shopConfig("a", 9))
	f.link("..2", "v1/config/..data")
	f.await(f.fetcher(debugPort+"/rlconfig"), "requests_per_unit=9")

	// An invalid file leaves the old rules in force.
	f.write("v1/config/.bad", "")
	f.await(f.log, ".bad: config file cannot have empty domain")
	f.play("a=1 -> OK 3/9")
}

func TestANewRootIsLoadedAndHealthFollows(t *testing.T) {
	socket := t.TempDir() + "/s"
	f := start(t, "{key: a, "+hourly(0)+"}", vars{
		"RUNTIME_WATCH_ROOT":                      "",
		"RUNTIME_IGNOREDOTFILES":                  "1",
		"HEALTHY_WITH_AT_LEAST_ONE_CONFIG_LOADED": "1",
		"GRPC_UDS": socket,
	})
	f.dial("unix://"+socket, grpc.WithTransportCredentials(insecure.NewCredentials()))
	health := func() string {
		resp, _ := healthpb.NewHealthClient(f.conn).Check(t.Context(), &healthpb.HealthCheckRequest{Service: "ratelimit"})
		return "is " + resp.GetStatus().String()
	}
	f.await(health, "is SERVING")
	f.write("v2/config/.hidden", "")
	f.link("v2", "current")
	f.await(health, "is NOT_SERVING")
	f.await(f.fetcher(httpPort+"/healthcheck"), "500")
	f.play("a=1 -> OK 0/0")
}
