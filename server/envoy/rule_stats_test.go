package envoy

import (
	"fmt"
	"io"
	"net"
	"os"
	"strings"
	"testing"

	"github.com/rlstore/rlstore/internal/test/testutil"
)

func TestPrometheusCountsHitsUnderTheOriginalNames(t *testing.T) {
	b := "{key: b, value_to_metric: true, shadow_mode: true, " + hourly(10) + "}"
	rule := "{key: a, value: 'v*', descriptors: [" + b + "]}"
	f := start(t, rule+", {key: p, policy: missing}", vars{
		"USE_PROMETHEUS": "1",
	})
	f.wantResponse("a=v1,b=10.0.0.1:80,+9 a=v1,b=10.0.0.1:80,+4 z=1,5/DAY", "OK 1/10 0/10 4/5")
	f.ask("")    // a service_error
	f.ask("p=1") // a redis_error, because the policy doesn't exist
	const labels = `{domain="shop",key1="a_v*",key2="b_10_0_0_1_80"} `
	f.await(f.fetcher(f.metrics+"/metrics"),
		"\nratelimit_service_rate_limit_total_hits"+labels+"13\n",
		"_within_limit"+labels+"9\n",
		"_near_limit"+labels+"2\n",
		"_over_limit"+labels+"3\n",
		"_shadow_mode"+labels+"3\n",
		`_total_hits{domain="shop",key1="z_1"} 1`,
		`ratelimit_service_should_rate_limit_error{err_type="service_error"} 1`,
		`{err_type="redis_error"} 1`,
		"ratelimit_service_config_load_success 1",
		`ratelimit_service_total_requests{grpc_method="ShouldRateLimit"} 3`,
		`ratelimit_service_response_time_seconds_count{grpc_method="ShouldRateLimit"} 3`)
	f.await(f.fetcher(f.debug+"/stats"), "\nratelimit.service.rate_limit.shop.z_1.total_hits: 1\n")
}

func TestDotsInKeysAndValuesCanBeReplaced(t *testing.T) {
	rules := "{key: a.b, value: c.d, " + hourly(9) + "}, {key: host, detailed_metric: true, " + hourly(9) + "}"
	for setting, names := range map[string][]string{
		"false": {"a.b_c.d", "host_x.org", "z.z_1.5"},
		"true":  {"a_b_c_d", "host_x_org", "z_z_1_5"},
	} {
		f := start(t, rules, vars{"SANITIZE_DESCRIPTOR_METRIC_DOTS": setting})
		f.wantResponse("a.b=c.d a_b=c_d host=x.org z.z=1.5,5/DAY", "OK 8/9 0/0 8/9 4/5")
		for _, name := range names {
			testutil.Contains(t, "the stats", f.fetcher(f.debug+"/stats")(), ".shop."+name+".total_hits: 1\n")
		}
	}
}

func TestNegativeHitsHaveTheirOwnCounter(t *testing.T) {
	f := start(t, "{key: a, "+hourly(9)+"}", nil)
	f.wantResponse("a=1,+3 a=1,-2", "OK 6/9 8/9")
	testutil.Contains(t, "the stats", f.fetcher(f.debug+"/stats")(),
		".a.total_hits: 3\n", ".a.within_limit: 3\n", ".a.total_negative_hits: 2\n")
}

func TestCallersCannotCreateUnboundedStats(t *testing.T) {
	mapper := t.TempDir() + "/conf.yaml"
	const mappings = `mappings:
- {match: ., match_type: regex, action: drop, name: dropped}
- {match: "ratelimit.service.rate_limit.*.*.total_hits", name: $1_hits, timer_type: histogram, labels: {rule: $2}}`
	testutil.Must(t, os.WriteFile(mapper, []byte(mappings), 0o600))
	f := start(t, "{key: a, detailed_metric: true, "+hourly(9)+"}", vars{
		"USE_PROMETHEUS":         "1",
		"PROMETHEUS_MAPPER_YAML": mapper,
	})
	for i := range 700 {
		f.ask(fmt.Sprint("a=", i))
	}
	text := f.fetcher(f.metrics + "/metrics")()
	if strings.Count(text, "shop_hits{") != 501 || !strings.Contains(text, `shop_hits{rule="a"} 200`) ||
		strings.Contains(text, "within") {
		t.Errorf("want 500 detailed series, 200 hits under the plain rule, and nothing else; got:\n%s", text)
	}
}

func TestStatsAreSentAsLines(t *testing.T) {
	tcp, err := net.Listen("tcp", "127.0.0.1:0")
	testutil.Must(t, err)
	defer tcp.Close()
	udp, err := net.ListenPacket("udp", "127.0.0.1:0")
	testutil.Must(t, err)
	defer udp.Close()
	file, err := os.Create(t.TempDir() + "/received")
	testutil.Must(t, err)
	defer file.Close()
	go io.Copy(file, udp.(net.Conn))
	go func() {
		for conn, err := tcp.Accept(); err == nil; conn, err = tcp.Accept() {
			io.Copy(file, conn)
			conn.Close()
		}
	}()
	for _, c := range []struct {
		setting string
		addr    net.Addr
		want    []string
	}{
		{"USE_STATSD", tcp.Addr(),
			[]string{"ratelimit.service.rate_limit.shop.a.total_hits.__az=b.__env=prod:3|c\n", "|ms\n"}},
		{"USE_DOG_STATSD", udp.LocalAddr(),
			[]string{"limit.total_hits:3|c|#az:b,env:prod,rule:a\n", "|ms|#az:b,env:prod\n"}},
		{"", tcp.Addr(), []string{`"name":"ratelimit.service.rate_limit.shop.a.total_hits`}},
	} {
		host, port, _ := net.SplitHostPort(c.addr.String())
		f := start(t, "{key: a, "+hourly(9)+"}", vars{
			c.setting:                        "1",
			"STATSD_HOST":                    host,
			"STATSD_PORT":                    port,
			"STATS_FLUSH_INTERVAL":           "20ms",
			"EXTRA_TAGS":                     "env:prod,az:b",
			"USE_DOG_STATSD_MOGRIFIERS":      "M",
			"DOG_STATSD_MOGRIFIER_M_PATTERN": `shop\.(.*)\.(.*)$`,
			"DOG_STATSD_MOGRIFIER_M_NAME":    "limit.$2",
			"DOG_STATSD_MOGRIFIER_M_TAGS":    "rule:$1",
		})
		f.wantResponse("a=1,+3", "OK 6/9")
		f.await(func() string { text, _ := os.ReadFile(file.Name()); return string(text) + f.log() }, c.want...)
	}
}
