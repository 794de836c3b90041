package envoy

import (
	"cmp"
	"crypto/rand"
	"crypto/tls"
	"errors"
	"io"
	"log/slog"
	"net/http"
	"net/url"
	"path/filepath"
	"regexp"
	"strings"
	"time"

	core "github.com/envoyproxy/go-control-plane/envoy/config/core/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/protobuf/types/known/structpb"

	"github.com/rlstore/rlstore/server/envoy/rules"
	"github.com/rlstore/rlstore/server/envoy/stats"
)

// Settings configure one call of [Run]. docs/envoy-reference.md explains them.
type Settings struct {
	Log *slog.Logger

	// Warnings names the variables that are set, but have no effect.
	Warnings []string

	// Ports.
	httpAddr, grpcAddr, debugAddr string
	grpcSocket                    string // a Unix socket that replaces grpcAddr
	keepalive                     keepalive.ServerParameters
	tls                           *tls.Config // nil means plaintext

	// Rules.
	source             rules.Source
	options            rules.Options
	startWithoutConfig bool
	healthNeedsDomain  bool // the service is unhealthy while xDS provides no domain

	// Counts.
	keyPrefix      string // starts the keys of rules without a policy
	ignoredBackend string // a variable that kept the counts apart from other services' in the original, or ""

	// Decisions and responses.
	shadowMode                      bool // count hits, but allow every request
	quotaMode                       bool // deny a request only if all its descriptors are over their limits
	chargeOnlyIfAllowed             bool // don't charge denied requests
	hasLocalCache                   bool // see repeat.go
	sendMetadata                    bool
	sendUnitHeaders                 bool
	responseHeaders, requestHeaders limitHeaders

	// Stats.
	sink                     stats.Sink // nil if stats are disabled
	flushInterval            time.Duration
	nearLimitRatio           float64      // hits above this fraction of a limit count as near_limit
	metrics                  http.Handler // nil without Prometheus
	metricsAddr, metricsPath string

	// Tracing.
	traceProtocol   string // "" means off
	traceAttributes map[string]string
	traceSampleRate float64
}

// ReadSettings reads the environment variables of envoyproxy/ratelimit, and reports all their errors.
func ReadSettings(getenv func(string) string, stderr io.Writer) (*Settings, error) {
	e := &env{get: getenv}
	s := &Settings{
		Log: newLogger(e, stderr),

		httpAddr:   e.addr("", "0.0.0.0", "8080"),
		grpcAddr:   e.addr("GRPC_", "0.0.0.0", "8081"),
		debugAddr:  e.addr("DEBUG_", "0.0.0.0", "6070"),
		grpcSocket: e.get("GRPC_UDS"),
		keepalive: keepalive.ServerParameters{
			MaxConnectionAge:      e.duration("GRPC_MAX_CONNECTION_AGE", "24h"),
			MaxConnectionAgeGrace: e.duration("GRPC_MAX_CONNECTION_AGE_GRACE", "1h"),
		},

		options: rules.Options{
			MergeDomains:   e.bool("MERGE_DOMAIN_CONFIG", false),
			CalendarMonths: e.bool("USE_CALENDAR_MONTH_RATE_LIMIT", false),
			WeekStart:      parseVar(e, "WEEK_RATE_LIMIT_RESET_DAY", "Thursday", "a day such as Monday", rules.ParseWeekStart),
			SanitizeDots:   e.bool("SANITIZE_DESCRIPTOR_METRIC_DOTS", false),
		},
		shadowMode:          e.bool("SHADOW_MODE", false),
		quotaMode:           e.bool("QUOTA_MODE", false),
		chargeOnlyIfAllowed: e.bool("STOP_CACHE_KEY_INCREMENT_WHEN_OVERLIMIT", false),
		hasLocalCache:       e.int("LOCAL_CACHE_SIZE_IN_BYTES", "0") > 0,
		sendUnitHeaders:     e.bool("LIMIT_PER_UNIT_HEADERS_ENABLED", false),
		sendMetadata:        e.bool("RESPONSE_DYNAMIC_METADATA", false),
		responseHeaders: readLimitHeaders(e, "LIMIT_RESPONSE_HEADERS_ENABLED",
			"LIMIT_LIMIT_HEADER", "LIMIT_REMAINING_HEADER", "LIMIT_RESET_HEADER"),
		requestHeaders: readLimitHeaders(e, "LIMIT_REQUEST_HEADERS_ENABLED",
			"LIMIT_REQUEST_LIMIT_HEADER", "LIMIT_REQUEST_REMAINING_HEADER", "LIMIT_REQUEST_RESET_HEADER"),

		flushInterval:   e.duration("STATS_FLUSH_INTERVAL", "10s"),
		nearLimitRatio:  e.float("NEAR_LIMIT_RATIO", "0.8"),
		traceSampleRate: e.float("TRACING_SAMPLING_RATE", "1"),
		traceAttributes: map[string]string{
			"service.name":        e.text("TRACING_SERVICE_NAME", "RateLimit"),
			"service.namespace":   e.get("TRACING_SERVICE_NAMESPACE"),
			"service.instance.id": e.text("TRACING_SERVICE_INSTANCE_ID", rand.Text()),
		},
	}
	if e.bool("TRACING_ENABLED", false) {
		s.traceProtocol = e.text("TRACING_EXPORTER_PROTOCOL", "http")
	}
	if e.bool("GRPC_SERVER_USE_TLS", false) {
		s.tls = reloadingServerTLS(e, s.Log)
	}
	force := e.bool("FORCE_START_WITHOUT_INITIAL_CONFIG", false)
	switch kind := e.text("CONFIG_TYPE", "FILE"); kind {
	case "FILE":
		s.source = readFileSource(e)
	case "GRPC_XDS_SOTW":
		s.source, s.startWithoutConfig = readXDSSource(e), force
		// Envoy Gateway sends no domain until a limit is defined, and restarts an unhealthy service.
		s.healthNeedsDomain = e.bool("HEALTHY_WITH_AT_LEAST_ONE_CONFIG_LOADED", false)
	default:
		e.failf("CONFIG_TYPE: %q is not FILE or GRPC_XDS_SOTW", kind)
	}
	s.readKeyPrefix(e)
	s.readSink(e, stderr)
	s.Warnings = ignoredVariables(e)
	return s, errors.Join(e.errs...)
}

// RuleFiles returns the files with the rules, and the options for reading them. files is nil if xDS provides the rules.
func (s *Settings) RuleFiles() (files *rules.Files, options rules.Options) {
	files, _ = s.source.(*rules.Files)
	return files, s.options
}

// readKeyPrefix reads what keeps this service's counts apart from those of others with the same domain.
func (s *Settings) readKeyPrefix(e *env) {
	if prefix := e.get("CACHE_KEY_PREFIX"); prefix != "" {
		// Other keys start with a domain, in which "=" is escaped. So no request can reach another prefix.
		s.keyPrefix = "prefix=" + url.QueryEscape(prefix) + " "
		return
	}
	// These can't serve as a prefix: replicas that share their counts may reach one server by different addresses.
	for _, name := range []string{"REDIS_PERSECOND_URL", "REDIS_URL", "MEMCACHE_SRV", "MEMCACHE_HOST_PORT"} {
		if e.get(name) != "" {
			s.ignoredBackend = name
		}
	}
}

func readLimitHeaders(e *env, enabled, limit, remaining, reset string) limitHeaders {
	return limitHeaders{
		enabled:   e.bool(enabled, false),
		limit:     e.text(limit, "RateLimit-Limit"),
		remaining: e.text(remaining, "RateLimit-Remaining"),
		reset:     e.text(reset, "RateLimit-Reset"),
	}
}

func readFileSource(e *env) *rules.Files {
	root := e.text("RUNTIME_ROOT", "/srv/runtime_data/current")
	return &rules.Files{
		Root:           root,
		Dir:            filepath.Join(root, e.get("RUNTIME_SUBDIRECTORY"), e.text("RUNTIME_APPDIRECTORY", "config")),
		WatchRoot:      e.bool("RUNTIME_WATCH_ROOT", true),
		IgnoreDotFiles: e.bool("RUNTIME_IGNOREDOTFILES", false),
		AllowEmpty:     !e.bool("HEALTHY_WITH_AT_LEAST_ONE_CONFIG_LOADED", true),
	}
}

func readXDSSource(e *env) *rules.XDS {
	fields := map[string]*structpb.Value{}
	for key, value := range e.pairs("CONFIG_GRPC_XDS_NODE_METADATA", "=") {
		fields[key] = structpb.NewStringValue(value)
	}
	loadCredentials := func(*env) (credentials.TransportCredentials, error) { return insecure.NewCredentials(), nil }
	if e.bool("CONFIG_GRPC_XDS_SERVER_USE_TLS", false) {
		loadCredentials = loadXDSCredentials
	}
	maxSize := grpc.MaxCallRecvMsgSize(cmp.Or(e.int("XDS_CLIENT_MAX_MSG_SIZE_IN_BYTES", "0"), 4<<20))
	x := &rules.XDS{
		URL: e.text("CONFIG_GRPC_XDS_SERVER_URL", "localhost:18000"),
		Node: &core.Node{
			Id:       e.text("CONFIG_GRPC_XDS_NODE_ID", "default"),
			Metadata: &structpb.Struct{Fields: fields},
		},
		Headers: e.pairs("CONFIG_GRPC_XDS_CLIENT_ADDITIONAL_HEADERS", ":"),
		MinWait: min(e.duration("CONFIG_GRPC_XDS_SERVER_CONNECT_RETRY_INTERVAL", "3s"),
			e.duration("XDS_CLIENT_BACKOFF_INITIAL_INTERVAL", "10s")),
		MaxWait: e.duration("XDS_CLIENT_BACKOFF_MAX_INTERVAL", "60s"),
		DialOptions: func() ([]grpc.DialOption, error) {
			creds, err := loadCredentials(e)
			return []grpc.DialOption{grpc.WithTransportCredentials(creds), grpc.WithDefaultCallOptions(maxSize)}, err
		},
	}
	if e.bool("XDS_CLIENT_BACKOFF_JITTER", true) {
		x.Jitter = e.float("XDS_CLIENT_BACKOFF_RANDOM_FACTOR", "0.5")
	}
	if _, err := x.DialOptions(); err != nil {
		e.failf("cannot use the certificates for xDS: %w", err)
	}
	return x
}

// readSink chooses where the stats go.
func (s *Settings) readSink(e *env, stderr io.Writer) {
	statsd := e.bool("USE_STATSD", true)
	dog := e.bool("USE_DOG_STATSD", false)
	prometheus := e.bool("USE_PROMETHEUS", false)
	addr, tags := e.addr("STATSD_", "localhost", "8125"), e.pairs("EXTRA_TAGS", ":")
	switch {
	case s.flushInterval <= 0:
		e.failf("STATS_FLUSH_INTERVAL must be above 0")
	case e.bool("DISABLE_STATS", false):
	case statsd && (dog || prometheus) || dog && prometheus:
		e.failf("only one of USE_STATSD, USE_DOG_STATSD and USE_PROMETHEUS may be true; " +
			"USE_STATSD is true unless you set it to false")
	case statsd:
		s.sink = stats.Statsd(addr, tags)
	case dog:
		s.sink = stats.DogStatsd(addr, tags, readMogrifiers(e))
	case prometheus:
		milliseconds := e.bool("PROMETHEUS_RESPONSE_TIME_AS_MILLISECONDS", false)
		p, err := stats.NewPrometheus(e.get("PROMETHEUS_MAPPER_YAML"), tags, milliseconds)
		if err != nil {
			e.failf("PROMETHEUS_MAPPER_YAML: %w", err)
		}
		s.sink, s.metrics = p, p
		s.metricsAddr, s.metricsPath = e.text("PROMETHEUS_ADDR", ":9090"), e.text("PROMETHEUS_PATH", "/metrics")
	default:
		s.sink = stats.JSON(stderr, tags)
	}
}

// readMogrifiers reads the rules that rename and tag stats for DogStatsD.
func readMogrifiers(e *env) (mappings []stats.Mapping) {
	for _, name := range e.list("USE_DOG_STATSD_MOGRIFIERS") {
		prefix := "DOG_STATSD_MOGRIFIER_" + strings.ToUpper(name)
		if e.get(prefix+"_PATTERN") == "" || e.get(prefix+"_NAME") == "" {
			e.failf("%s_PATTERN and %[1]s_NAME must be set", prefix)
		}
		pattern := parseVar(e, prefix+"_PATTERN", "", "a regular expression", regexp.Compile)
		mappings = append(mappings,
			stats.Mapping{Pattern: pattern, Name: e.get(prefix + "_NAME"), Labels: e.pairs(prefix+"_TAGS", ":")})
	}
	return mappings
}
