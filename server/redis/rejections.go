package redis

import (
	"fmt"
	"log/slog"
	"net"
	"regexp"
	"slices"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

// Why a command was rejected. These are the values of the metric's label.
const (
	reasonCommand     = "command"
	reasonScript      = "script"
	reasonTransaction = "transaction"
	reasonArguments   = "arguments"
)

const (
	warnFor        = 10 * time.Minute // after the last rejection
	linesPerMinute = 10               // in the log
)

// rejection is an error reply that no retry can fix.
type rejection struct {
	error
	reason string
	script string // the SHA-1, if the command names a script
}

func (r rejection) Unwrap() error { return r.error }

// probes are the commands with which clients and monitoring tools find out about a server. They manage without an
// answer, and no rate limiter counts with them.
var probes = []string{
	"ACL", "CLIENT", "CLUSTER", "CONFIG", "DBSIZE", "LATENCY", "MEMORY", "MODULE", "READONLY", "READWRITE", "RESET",
	"ROLE", "SENTINEL", "SLOWLOG", "TIME", "UNWATCH",
	"PSUBSCRIBE", "PUNSUBSCRIBE", "SUBSCRIBE", "UNSUBSCRIBE", // to hear of failovers
}

func isProbe(name string, args []string) bool {
	tieBreaker := name == "GET" && slices.Equal(args, []string{"__Booksleeve_TieBreak"}) // from StackExchange.Redis
	return tieBreaker || slices.Contains(probes, name)
}

// commandName matches what is safe to show. Other text could be a token that was sent in the wrong place.
var commandName = regexp.MustCompile(`^[A-Z][A-Z._]{0,18}$`)

// noteRejection tells the operator about a rejected command. Callers without a valid token can't raise the warning; the
// guard keeps track of them.
func (c *conn) noteRejection(name string, args []string, r rejection) {
	if c.closing || isProbe(name, args) || c.authorize() != nil {
		return
	}
	if !commandName.MatchString(name) {
		name = "(unreadable)"
	}
	host, _, _ := net.SplitHostPort(c.addr)
	c.Rejections.add(c.Logger, refused{
		reason: r.reason, command: name, script: r.script, token: c.identity.Caller().Token, host: host,
	})
}

// refused describes the caller and the rejected command. It has no keys or other arguments.
type refused struct{ reason, command, script, token, host string }

func (r refused) String() string {
	what := "the command " + r.command
	switch {
	case r.script != "":
		what = "the script " + r.script
	case r.reason == reasonTransaction:
		what += " in a transaction"
	}
	if r.reason == reasonArguments {
		what = "the arguments of " + what
	}
	if r.token != "" {
		return fmt.Sprintf("%s from %s with the token %q", what, r.host, r.token)
	}
	return what + " from " + r.host
}

// Rejections tells the operator about commands that the port can't serve. Many rate limiters ignore such errors and
// allow the request, so nobody else would notice. It is a [prometheus.Collector].
type Rejections struct {
	*prometheus.CounterVec

	mu       sync.Mutex
	last     refused
	lastAt   time.Time
	logged   []refused // since loggedAt; at most linesPerMinute
	loggedAt time.Time
}

// NewRejections returns a [Rejections] that has seen none.
func NewRejections() *Rejections {
	total := prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: "rlstore_redis_commands_refused_total",
		Help: "Unsupported commands that the Redis port rejected.",
	}, []string{"reason"})
	for _, reason := range []string{reasonCommand, reasonScript, reasonTransaction, reasonArguments} {
		total.WithLabelValues(reason) // start at 0, or Prometheus would miss the first increase
	}
	return &Rejections{CounterVec: total}
}

func (rs *Rejections) add(log *slog.Logger, r refused) {
	rs.WithLabelValues(r.reason).Inc()
	if rs.remember(r) {
		log.Warn("refused a Redis command; a rate limiter that ignores the error limits nothing",
			"reason", r.reason, "command", r.command, "script", r.script, "client", r.host, "token", r.token)
	}
}

// remember keeps r for [Rejections.Warnings], and reports whether to log it.
func (rs *Rejections) remember(r refused) bool {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	rs.last, rs.lastAt = r, time.Now()
	if time.Since(rs.loggedAt) >= time.Minute {
		rs.logged, rs.loggedAt = nil, rs.lastAt
	}
	if len(rs.logged) == linesPerMinute || slices.Contains(rs.logged, r) {
		return false
	}
	rs.logged = append(rs.logged, r)
	return true
}

// Warnings describes the last rejection, if it was recent.
func (rs *Rejections) Warnings() []string {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	if time.Since(rs.lastAt) >= warnFor {
		return nil
	}
	return []string{fmt.Sprintf("the Redis port rejected %s in the last %.0f minutes, so that caller may not be "+
		"limiting anything; see RlstoreRedisCommandsRefused in the runbooks", rs.last, warnFor.Minutes())}
}
