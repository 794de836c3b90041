// Package config loads and validates a node's configuration from flags, environment variables and a YAML file.
package config

import (
	"cmp"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/url"
	"os"
	"strings"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/text/human"
	"github.com/rlstore/rlstore/internal/util/logqueue"
)

// Config is the configuration of a node. The zero value of a field selects its default; see
// [Config.WithDefaults].
type Config struct {
	// NodeID identifies the node permanently: 1 to 64 of A-Z a-z 0-9 . _ -
	// Default: a random id, which is stored in DataDir.
	NodeID string
	// DataDir holds all of the node's data. Nodes can't share one.
	// Default: ./rlstore-data, which needs no special permissions.
	DataDir string
	// Zone names the nodes that may fail together with this one. It has the same form as NodeID. Default: none.
	Zone string

	// HTTPAddr is the host:port where the API listens. Port 0 means any free port.
	// Default: 127.0.0.1:8101, so that nobody opens the API to a network by accident.
	HTTPAddr string
	// HTTPAdvertise is the URL or host:port where clients and other nodes reach the API.
	// Default: HTTPAddr.
	HTTPAdvertise string
	// HTTPIdleTimeout is how long the API keeps an idle connection open. Default: two minutes, which is also the least.
	HTTPIdleTimeout time.Duration
	// RaftAddr is the host:port where the node listens for other nodes. Port 0 means any
	// free port. Default: 127.0.0.1:9101.
	RaftAddr string
	// RaftAdvertise is the host:port where other nodes reach this one. Default: RaftAddr.
	RaftAdvertise string
	// RedisAddr is the host:port for Redis clients. Default: disabled.
	RedisAddr string
	// RedisScripts lists further scripts for the Redis port, each as SHA1=KIND.
	RedisScripts []string
	// PprofAddr is the host:port for Go's profiles. Default: disabled.
	PprofAddr string

	// BootstrapExpect is the number of nodes that start a new cluster together. It must be
	// the same on all of them. With 0, the node continues with what is in DataDir, or joins
	// a cluster.
	BootstrapExpect int
	// Join lists raft addresses of nodes in the cluster. It may include the node's own, so
	// all nodes can have the same list.
	Join []string
	// Shards is the number of shards of a new cluster, 1 to member.MaxInitialShards. An existing
	// cluster keeps its number. Default: 1, which is fastest on three nodes. Shards can be split, but not merged.
	Shards int

	// FsyncInterval, if not 0, is how often the node syncs its shards' logs. Takes then don't wait for the disk.
	FsyncInterval time.Duration

	// BackupTo is a directory or s3://BUCKET/PREFIX, to which the node saves backups. Default: none.
	BackupTo string
	// BackupInterval is the time between backups, or archive.Off. Default: an hour.
	BackupInterval time.Duration
	// BackupKeep is how long they stay, or archive.Off. Default: a week.
	BackupKeep time.Duration

	// CertsDir contains ca.crt, tls.crt and tls.key. With it, the API speaks only HTTPS, and nodes use
	// mutual TLS. Default: no TLS.
	CertsDir string
	// HTTPTLSCert and HTTPTLSKey are PEM files for the API. Default: the files in CertsDir.
	HTTPTLSCert, HTTPTLSKey string
	// ClusterName separates clusters that share a CA. The certificates of nodes need the DNS name
	// node.ClusterName. Default: rlstore.
	ClusterName string
	// TLSMigrate also accepts connections without TLS, while a running cluster moves to TLS.
	TLSMigrate bool
	// Insecure allows addresses that other machines can reach, even without certificates or tokens.
	Insecure bool

	// RootTokenFile is a file with a token that may do everything. It works even if the catalog has no
	// tokens. With it, the whole cluster requires tokens.
	RootTokenFile string
	// WebhookSecretFile is a file with the secret that signs webhooks.
	WebhookSecretFile string
	// AuditLog is the file that gets a JSON line for each administrative change made through
	// this node. "-" is stdout. Default: no audit log.
	AuditLog string

	// AllowInlineLimits accepts takes that have custom limits instead of a policy. It is
	// off by default, because callers could then choose any limits. Envoy and Redis limits don't
	// need this setting, even if they arrive in a binary batch.
	AllowInlineLimits bool

	// DenialsSize is the disk space for the record of denials, or "off". Default: 256MiB.
	DenialsSize string
	// UIKeyLength is how many characters of a key the dashboard shows. Default: all.
	UIKeyLength int

	LogLevel  string // debug, info, warn or error; default: info
	LogFormat string // text or json; default: text
	// Logger replaces the logger that LogLevel and LogFormat describe.
	Logger *slog.Logger

	origins       map[string]origin // where Load found each setting, by name
	hidden        []string          // warnings about variables that override the file's addresses
	hiddenDataDir string            // the same for its data-dir
}

// The default addresses also serve as examples in error messages.
const (
	defaultHTTPAddr = "127.0.0.1:8101"
	defaultRaftAddr = "127.0.0.1:9101"
)

// minIdleTimeout exceeds the 90 s for which Go's HTTP client reuses a connection.
const minIdleTimeout = 2 * time.Minute

// WithDefaults returns c with the defaults filled in.
func (c Config) WithDefaults() Config {
	c.DataDir = cmp.Or(c.DataDir, "./rlstore-data")
	c.HTTPAddr = cmp.Or(c.HTTPAddr, defaultHTTPAddr)
	c.HTTPIdleTimeout = cmp.Or(c.HTTPIdleTimeout, minIdleTimeout)
	c.RaftAddr = cmp.Or(c.RaftAddr, defaultRaftAddr)
	c.Shards = cmp.Or(c.Shards, 1)
	c.BackupInterval = cmp.Or(c.BackupInterval, time.Hour)
	c.BackupKeep = cmp.Or(c.BackupKeep, 7*24*time.Hour)
	c.ClusterName = cmp.Or(c.ClusterName, "rlstore")
	c.DenialsSize = cmp.Or(c.DenialsSize, "256MiB")
	c.LogLevel = cmp.Or(c.LogLevel, "info")
	c.LogFormat = cmp.Or(c.LogFormat, "text")
	return c.withDerivedDefaults()
}

// withDerivedDefaults sets the fields whose defaults depend on other fields. If an address has port 0, its
// advertised address stays empty until the node knows the port.
func (c Config) withDerivedDefaults() Config {
	if strings.EqualFold(c.BackupTo, "off") {
		c.BackupTo = ""
	}
	if c.HTTPAdvertise == "" && !hasPortZero(c.HTTPAddr) {
		c.HTTPAdvertise = c.HTTPAddr
	}
	if c.HTTPAdvertise != "" && !strings.Contains(c.HTTPAdvertise, "://") {
		c.HTTPAdvertise = c.Scheme() + c.HTTPAdvertise
	}
	c.HTTPAdvertise = strings.TrimSuffix(c.HTTPAdvertise, "/")
	if c.RaftAdvertise == "" && !hasPortZero(c.RaftAddr) {
		c.RaftAdvertise = c.RaftAddr
	}
	if c.Logger == nil {
		c.Logger = c.NewLogger(logqueue.New(os.Stderr))
	}
	return c
}

// Scheme returns the API's URL scheme. It stays http during a migration, because some clients don't
// trust the CA yet.
func (c Config) Scheme() string {
	if c.HasHTTPTLS() && !c.TLSMigrate {
		return "https://"
	}
	return "http://"
}

// HTTPHost returns the host at which clients reach the API.
func (c Config) HTTPHost() string {
	if u, err := url.Parse(c.HTTPAdvertise); err == nil && u.Host != "" {
		return u.Hostname()
	}
	host, _, _ := net.SplitHostPort(c.HTTPAddr)
	return host
}

// HasHTTPTLS reports whether the API has a certificate.
func (c Config) HasHTTPTLS() bool { return c.CertsDir != "" || c.HTTPTLSCert != "" }

// NewLogger returns a logger with the configured level and format. Invalid values count as the
// defaults.
func (c Config) NewLogger(w io.Writer) *slog.Logger {
	var level slog.Level // the zero level is info
	_ = level.UnmarshalText([]byte(c.LogLevel))
	o := &slog.HandlerOptions{Level: level}
	if c.LogFormat == "json" {
		return slog.New(slog.NewJSONHandler(w, o))
	}
	return slog.New(slog.NewTextHandler(w, o))
}

// DenialsBytes parses DenialsSize. It returns 0 for "off".
func (c Config) DenialsBytes() (size api.Bytes, err error) {
	_, err = human.Size(c.DenialsSize)
	if advice := human.Advice(err, ""); advice != "" {
		return 0, fmt.Errorf("invalid size %q: %s", c.DenialsSize, advice)
	}
	if c.DenialsSize != "off" && (size.UnmarshalText([]byte(c.DenialsSize)) != nil || size < 16<<20) {
		return 0, fmt.Errorf("%q is neither 'off' nor a size of at least 16MiB", c.DenialsSize)
	}
	return size, nil
}
