package server

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/netip"
	"net/url"
	"os"
	"strconv"
	"strings"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/certs"
	"github.com/rlstore/rlstore/raftnode/disk"
)

// Config is the configuration of a node. The zero value of a field means its default, see
// [Config.WithDefaults].
type Config struct {
	// NodeID identifies the node for ever: 1 to 64 of A-Z a-z 0-9 . _ -
	// Default: a random id, which is stored in DataDir.
	NodeID string
	// DataDir is the directory of all the node's data. Nodes can't share one.
	// Default: ./rlstore-data, which needs no special permissions.
	DataDir string

	// HTTPAddr is the host:port where the API listens. Port 0 means any free port.
	// Default: 127.0.0.1:8101, so that nobody opens the API to a network by accident.
	HTTPAddr string
	// HTTPAdvertise is the URL or host:port where clients and other nodes reach the API.
	// Default: HTTPAddr.
	HTTPAdvertise string
	// RaftAddr is the host:port where the node listens for other nodes. Port 0 means any
	// free port. Default: 127.0.0.1:9101.
	RaftAddr string
	// RaftAdvertise is the host:port where other nodes reach this one. Default: RaftAddr.
	RaftAdvertise string
	// RedisAddr is the host:port for Redis clients. Default: no such port.
	RedisAddr string

	// BootstrapExpect is the number of nodes that start a new cluster together. It must be
	// the same on all of them. With 0, the node continues with what is in DataDir, or joins
	// a cluster.
	BootstrapExpect int
	// Join lists raft addresses of nodes in the cluster. It may include the node's own, so
	// all nodes can have the same list.
	Join []string
	// Shards is the number of shards of a new cluster, 1 to MaxShards. An existing cluster
	// keeps its number. Default: 3, so that each of three nodes leads one.
	Shards int

	// CertsDir has ca.crt, tls.crt and tls.key. With it, the API speaks only HTTPS, and nodes use
	// mutual TLS. Default: no TLS.
	CertsDir string
	// HTTPTLSCert and HTTPTLSKey are PEM files for the API. Default: those in CertsDir.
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
	// AuditLog is the file that gets a JSON line for each change to a policy, override, token or
	// member that callers of this node make. "-" is stdout. Default: no audit log.
	AuditLog string

	// AllowInlineLimits accepts takes that have their own limits instead of a policy. It is
	// off by default, because callers could then choose any limits.
	AllowInlineLimits bool

	// DenialsSize is the disk space for the record of denials, or "off". Default: 256MiB.
	DenialsSize string
	// UIKeyLength is how many characters of a key the dashboard shows. Default: all.
	UIKeyLength int

	LogLevel  string // debug, info, warn or error; default: info
	LogFormat string // text or json; default: text
	// Logger replaces the logger that LogLevel and LogFormat describe.
	Logger *slog.Logger

	origins map[string]origin // where Load found each setting, by name
}

// MaxShards bounds [Config.Shards]. Each shard is a Raft group on every node, with
// timers and a log of its own. More shards would cost more than they gain.
const MaxShards = disk.MaxShards

// WithDefaults returns c with the defaults filled in.
func (c Config) WithDefaults() Config {
	c.DataDir = cmp.Or(c.DataDir, "./rlstore-data")
	c.HTTPAddr = cmp.Or(c.HTTPAddr, "127.0.0.1:8101")
	c.RaftAddr = cmp.Or(c.RaftAddr, "127.0.0.1:9101")
	c.Shards = cmp.Or(c.Shards, 3)
	c.ClusterName = cmp.Or(c.ClusterName, "rlstore")
	c.DenialsSize = cmp.Or(c.DenialsSize, "256MiB")
	c.LogLevel = cmp.Or(c.LogLevel, "info")
	c.LogFormat = cmp.Or(c.LogFormat, "text")
	return c.derive()
}

// derive sets the fields whose defaults depend on other fields. If an address has port 0, its
// advertised address stays empty until the node knows the port.
func (c Config) derive() Config {
	if c.HTTPAdvertise == "" && !freePort(c.HTTPAddr) {
		c.HTTPAdvertise = c.HTTPAddr
	}
	if c.HTTPAdvertise != "" && !strings.Contains(c.HTTPAdvertise, "://") {
		c.HTTPAdvertise = c.scheme() + c.HTTPAdvertise
	}
	c.HTTPAdvertise = strings.TrimSuffix(c.HTTPAdvertise, "/")
	if c.RaftAdvertise == "" && !freePort(c.RaftAddr) {
		c.RaftAdvertise = c.RaftAddr
	}
	if c.Logger == nil {
		c.Logger = c.NewLogger(os.Stderr)
	}
	return c
}

// scheme returns how clients reach the API. During a migration, some clients don't know the CA yet.
func (c Config) scheme() string {
	if c.httpTLS() && !c.TLSMigrate {
		return "https://"
	}
	return "http://"
}

// httpHost returns the host at which clients reach the API.
func (c Config) httpHost() string {
	if u, err := url.Parse(c.HTTPAdvertise); err == nil && u.Host != "" {
		return u.Hostname()
	}
	host, _, _ := net.SplitHostPort(c.HTTPAddr)
	return host
}

// httpTLS reports whether the API has a certificate.
func (c Config) httpTLS() bool { return c.CertsDir != "" || c.HTTPTLSCert != "" }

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

// Validate returns all errors of a configuration, one line each. The defaults must have been
// filled in.
func (c Config) Validate() error {
	var errs []error
	bad := func(name, format string, args ...any) {
		errs = append(errs, fmt.Errorf("%s: %w", c.origins[name].label(name), fmt.Errorf(format, args...)))
	}
	check := func(name string, err error) {
		if err != nil {
			bad(name, "%w", err)
		}
	}

	if c.NodeID != "" {
		check("node-id", checkNodeID(c.NodeID))
	}
	if c.DataDir == "" {
		bad("data-dir", "a node needs a directory for its data")
	}

	errHTTP, errRaft := checkAddr(c.HTTPAddr, httpExample), checkAddr(c.RaftAddr, raftExample)
	check("http-addr", errHTTP)
	check("raft-addr", errRaft)
	if c.RedisAddr != "" {
		check("redis-addr", checkAddr(c.RedisAddr, "127.0.0.1:6379"))
	}
	if errHTTP == nil && errRaft == nil && clash(c.HTTPAddr, c.RaftAddr) {
		bad("raft-addr", "%s conflicts with http-addr, which is %s; they need different ports", c.RaftAddr, c.HTTPAddr)
	}
	// The advertised addresses depend on the others, so errors are reported only once.
	if errHTTP == nil && c.HTTPAdvertise != "" {
		check("http-advertise", checkAdvertise(c.HTTPAdvertise, c.HTTPAddr, "--http-advertise"))
		if c.scheme() == "https://" && strings.HasPrefix(c.HTTPAdvertise, "http://") {
			bad("http-advertise", "%s cannot be used, because the API has a certificate and speaks only HTTPS; use https://", c.HTTPAdvertise)
		}
	}
	if errRaft == nil && c.RaftAdvertise != "" {
		check("raft-advertise", checkReachable(c.RaftAdvertise, c.RaftAddr, "--raft-advertise", raftExample))
	}

	if (c.HTTPTLSCert == "") != (c.HTTPTLSKey == "") {
		bad("http-tls-cert", "it must be used together with http-tls-key")
	}
	if c.TLSMigrate && !c.httpTLS() {
		bad("tls-migrate", "there are no certificates; set --certs-dir")
	}
	check("cluster-name", certs.CheckCluster(c.ClusterName))

	if c.BootstrapExpect < 0 {
		bad("bootstrap-expect", "%d is negative; use the number of nodes that start the cluster, or 0", c.BootstrapExpect)
	}
	for _, a := range c.Join {
		check("join", checkReachable(a, "", "", raftExample))
	}
	if c.Shards < 1 || c.Shards > MaxShards {
		bad("shards", "%d is out of range; use 1 to %d", c.Shards, MaxShards)
	}
	_, errSize := c.denialsSize()
	check("denials-size", errSize)
	if c.UIKeyLength < 0 {
		bad("ui-key-length", "%d is negative; use 0 to show whole keys", c.UIKeyLength)
	}
	switch c.LogLevel {
	case "debug", "info", "warn", "error":
	default:
		bad("log-level", "%q is not debug, info, warn or error", c.LogLevel)
	}
	switch c.LogFormat {
	case "text", "json":
	default:
		bad("log-format", "%q is not text or json", c.LogFormat)
	}
	if len(errs) == 0 && !c.Insecure {
		const exposed = "other machines can reach %s, but it has no certificate. Create one with 'rlstore cert' and set --certs-dir, or set --insecure if only trusted machines can connect"
		name, addr := "http-addr", c.HTTPAddr
		if loopback(addr) && c.RedisAddr != "" {
			name, addr = "redis-addr", c.RedisAddr
		}
		switch {
		case !loopback(addr) && !c.httpTLS():
			bad(name, exposed, addr)
		case !loopback(addr) && c.RootTokenFile == "" && !disk.RequiresTokens(c.DataDir):
			bad(name, "other machines can reach %s, but requests need no token. Write a random admin token to a file and set --root-token-file, or set --insecure if only trusted machines can connect", addr)
		case !loopback(c.RaftAddr) && c.CertsDir == "":
			bad("raft-addr", exposed, c.RaftAddr)
		}
	}
	return errors.Join(errs...)
}

// denialsSize returns 0 if no denials are recorded.
func (c Config) denialsSize() (size api.Bytes, err error) {
	if c.DenialsSize != "off" && (size.UnmarshalText([]byte(c.DenialsSize)) != nil || size < 16<<20) {
		return 0, fmt.Errorf("%q is not off or a size of at least 16MiB", c.DenialsSize)
	}
	return size, nil
}

// checkNodeID is api.CheckNodeID without the title of the problem.
func checkNodeID(id string) error {
	if err := api.CheckNodeID(id); err != nil {
		return errors.New(api.AsProblem(err).Detail)
	}
	return nil
}

// Examples of addresses in error messages.
const (
	httpExample = "127.0.0.1:8101"
	raftExample = "127.0.0.1:9101"
)

// checkAddr checks that addr is host:port with a numeric port. The host may be empty.
func checkAddr(addr, example string) error {
	host, port, err := net.SplitHostPort(addr)
	if err == nil {
		_, err = strconv.ParseUint(port, 10, 16)
	}
	if err != nil || strings.ContainsAny(host, " /@?#") {
		return fmt.Errorf("%q is not host:port, such as %s", addr, example)
	}
	return nil
}

// checkReachable checks that other nodes can connect to addr. If addr is the default, which
// is own, the error says to set flag.
func checkReachable(addr, own, flag, example string) error {
	if err := checkAddr(addr, example); err != nil {
		return err
	}
	host, _, _ := net.SplitHostPort(addr)
	switch {
	case unspecified(host) && addr == own:
		return fmt.Errorf("other nodes cannot connect to %q, which means all addresses of this machine; set %s to one of them", addr, flag)
	case unspecified(host):
		return fmt.Errorf("nobody can connect to %q; add a host name or an IP address", addr)
	case freePort(addr):
		return fmt.Errorf("nobody can connect to port 0 in %q; use the real port", addr)
	}
	return nil
}

// checkAdvertise is checkReachable for a URL.
func checkAdvertise(base, own, flag string) error {
	u, err := url.Parse(base)
	if err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Host == "" {
		return fmt.Errorf("%q is not host:port or a URL such as http://10.0.0.1:8101", base)
	}
	if *u != (url.URL{Scheme: u.Scheme, Host: u.Host}) {
		return fmt.Errorf("%q has more than a scheme, a host and a port; remove the rest", base)
	}
	addr := u.Host
	if u.Port() == "" {
		addr = net.JoinHostPort(u.Hostname(), map[string]string{"http": "80", "https": "443"}[u.Scheme])
	}
	return checkReachable(addr, own, flag, httpExample)
}

// unspecified reports whether host means all addresses of the machine.
func unspecified(host string) bool {
	ip, err := netip.ParseAddr(host)
	return host == "" || err == nil && ip.Unmap().IsUnspecified()
}

// loopback reports whether only this machine can reach addr.
func loopback(addr string) bool {
	host, _, _ := net.SplitHostPort(addr)
	ip, err := netip.ParseAddr(host)
	return host == "localhost" || err == nil && ip.Unmap().IsLoopback()
}

// freePort reports whether addr has port 0.
func freePort(addr string) bool {
	_, port, err := net.SplitHostPort(addr)
	n, perr := strconv.ParseUint(port, 10, 16)
	return err == nil && perr == nil && n == 0
}

// clash reports whether a node can't listen on both addresses.
func clash(a, b string) bool {
	hostA, portA, _ := net.SplitHostPort(a)
	hostB, portB, _ := net.SplitHostPort(b)
	return portA == portB && !freePort(a) && (hostA == hostB || unspecified(hostA) || unspecified(hostB))
}
