package client

import (
	"crypto/tls"
	"log/slog"
	"net/http"
	"time"

	"github.com/rlstore/rlstore/internal/membucket"
)

const (
	defaultTimeout = 5 * time.Second
	// With two batches, the leader has work while an answer travels back, and a batch that
	// runs into trouble does not block its shard. More would only make batches smaller.
	defaultInFlight = 2
)

// config is set by options.
type config struct {
	timeout     time.Duration
	http        *http.Client
	tls         *tls.Config
	token       string
	tokenFile   string
	plainToken  bool
	logger      *slog.Logger
	maxInFlight int
	clock       Clock
	tracer      Tracer
	defaultRule Rule // for policies that the client does not know yet
}

// Option configures a [Client].
type Option func(*config)

// WithTimeout sets the timeout of calls whose context has no deadline. The default is 5
// seconds. Such a call fails with an error that wraps [context.DeadlineExceeded].
func WithTimeout(d time.Duration) Option { return func(c *config) { c.timeout = d } }

// WithHTTPClient sets the HTTP client for all requests. Its transport should keep a few idle
// connections per node. [Client.Close] does not close them. Redirects are never followed. Every
// batch is then an HTTP request, which is a little slower. It can't be combined with [WithTLS].
func WithHTTPClient(h *http.Client) Option { return func(c *config) { c.http = h } }

// WithTLS sets the TLS configuration for https endpoints.
func WithTLS(t *tls.Config) Option { return func(c *config) { c.tls = t } }

// WithLogger sets the logger for problems with the cluster. By default, nothing is logged.
func WithLogger(l *slog.Logger) Option { return func(c *config) { c.logger = l } }

// WithMaxInFlight sets how many batches per shard may wait for a response at once. The default
// is 2. The client sends more than one only if batches are large or the first runs into
// trouble.
func WithMaxInFlight(n int) Option { return func(c *config) { c.maxInFlight = n } }

// Clock measures the age of leases and local buckets. It never runs backward. The default is the
// machine's monotonic clock, plus the time that the machine was suspended. Package rltest has a
// clock for tests.
type Clock = membucket.Clock

// WithClock sets the clock for leases and local buckets. Timeouts always use the machine's clock.
func WithClock(clock Clock) Option { return func(c *config) { c.clock = clock } }
