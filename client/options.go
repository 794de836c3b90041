package client

import (
	"crypto/tls"
	"encoding/json"
	"log/slog"
	"net"
	"net/http"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/lease"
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
// connections per node. [Client.Close] does not close them. Redirects are never followed. It
// can't be combined with [WithTLS].
func WithHTTPClient(h *http.Client) Option { return func(c *config) { c.http = h } }

// WithTLS sets the TLS configuration for https endpoints.
func WithTLS(t *tls.Config) Option { return func(c *config) { c.tls = t } }

// WithLogger sets the logger for problems with the cluster. By default, nothing is logged.
func WithLogger(l *slog.Logger) Option { return func(c *config) { c.logger = l } }

// WithMaxInFlight sets how many batches per shard may wait for a response at once. The default
// is 2. The client sends more than one only if batches are large or the first runs into
// trouble.
func WithMaxInFlight(n int) Option { return func(c *config) { c.maxInFlight = n } }

// newTransport returns a transport with enough idle connections for the batches of all shards,
// even if one node leads them all.
func newTransport(t *tls.Config) *http.Transport {
	d := &net.Dialer{Timeout: attemptTimeout, KeepAlive: 15 * time.Second}
	return &http.Transport{
		Proxy:               http.ProxyFromEnvironment,
		DialContext:         d.DialContext,
		TLSClientConfig:     t,
		TLSHandshakeTimeout: attemptTimeout,
		MaxIdleConnsPerHost: 128,
		IdleConnTimeout:     90 * time.Second,
		DisableCompression:  true,
		WriteBufferSize:     64 << 10,
		ReadBufferSize:      64 << 10,
	}
}

// TakeOption is an option for a single call.
type TakeOption func(*item)

// RequestID makes a call safe to repeat from another process: the store applies it once, and
// returns the first response again for the same id. It remembers an id for five minutes. The client's
// own retries don't need it.
func RequestID(id string) TakeOption { return func(it *item) { it.RequestID = id } }

// MaxWait allows a take to reserve tokens that the bucket will have within d. They are charged
// now, and [Decision.Wait] says how long to wait before using them. So callers are served in
// turn, and each asks only once. d is rounded down to milliseconds and is at most a day.
//
// If the tokens are not there yet, the store decides, even if the policy is soft. It may not know yet what
// clients have spent since their last sync, so the limit can be exceeded by that.
func MaxWait(d time.Duration) TakeOption {
	return func(it *item) { it.MaxWait = wholeMillis(d) }
}

// Overdraw charges a take even if it is denied, for example because the work has already been done. The
// bucket may go below zero, by at most its burst. The store decides such takes, whatever the policy's mode.
func Overdraw() TakeOption { return func(it *item) { it.Overdraw = true } }

// Costs gives limits their own costs, by name. The cost of the call applies to the other limits. The store
// decides such calls, whatever the policy's mode.
func Costs(costs map[string]int64) TakeOption {
	return func(it *item) { it.Costs = api.NewCosts(costs) }
}

// wholeMillis returns d in milliseconds, rounded down.
func wholeMillis(d time.Duration) int64 { return max(0, int64(d/time.Millisecond)) }

// Inline sends limits with the call instead of the name of a policy, which must be empty. The
// server must allow it.
func Inline(limits ...api.Limit) TakeOption {
	return func(it *item) { it.setInline(limits) }
}

// Anonymous says that the key is not an identity, but for example an address. If the policy has an anonymous
// part, that has its own limits, and [State.Policy] is "api:anonymous" instead of "api".
func Anonymous() TakeOption {
	return func(it *item) {
		it.hasPolicyAndLimits = it.hasPolicyAndLimits || it.inline
		it.policy = api.Anonymous(it.policy)
	}
}

// BatchOption is an option for [Client.TakeBatch].
type BatchOption func(*batchConfig)

type batchConfig struct{ atomic bool }

// Atomic charges all requests of a batch or none. Their keys must be in the same shard: keys
// that contain the same {tag} always are.
func Atomic() BatchOption { return func(c *batchConfig) { c.atomic = true } }

// PolicyOption is an option for changing a policy.
type PolicyOption func(*exchange)

// IfMatch makes a change fail with [ErrRevisionConflict] unless the policy is at this revision.
func IfMatch(revision uint64) PolicyOption { return func(x *exchange) { x.ifMatch = revision } }

// Author records in the policy's history who makes the change.
func Author(name string) PolicyOption { return func(x *exchange) { x.author = name } }

// Reason records in the policy's history why the change is made.
func Reason(text string) PolicyOption {
	return func(x *exchange) {
		if text != "" {
			x.query.Set("reason", text)
		}
	}
}

// setInline sets inline limits instead of a policy.
func (it *item) setInline(limits []api.Limit) {
	if limits == nil {
		limits = []api.Limit{}
	}
	doc, err := json.Marshal(limits)
	if err != nil { // limits are numbers and strings
		panic(err)
	}
	if it.policy != "" {
		it.hasPolicyAndLimits = true
	}
	it.policy, it.inline = string(doc), true
}

// Clock measures the age of leases and local buckets. It never goes back. The default is the
// machine's monotonic clock, plus the time that the machine was suspended. Package rltest has a
// clock for tests.
type Clock = lease.Clock

// WithClock sets the clock for leases and local buckets. Timeouts always use the machine's clock.
func WithClock(clock Clock) Option { return func(c *config) { c.clock = clock } }
