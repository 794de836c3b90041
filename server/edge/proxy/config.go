package proxy

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/rlstore/rlstore/internal/util/clientip"
)

// Config has the --proxy-* flags of the same names. Without any, there is no proxy.
type Config struct {
	Addr       string
	To         string
	Policies   []string
	Routes     []string
	Exempt     []string
	Refund     []string
	Trust      []string
	CORSOrigin string
	AccessLog  string
	Drain      time.Duration
}

// DefaultDrain is the default of [Config.Drain].
const DefaultDrain = 10 * time.Second

// settings is a parsed [Config].
type settings struct {
	network, address string // of the application
	routes           routes
	refunds          refunds
	trust            trust
	origin           corsOrigin
}

// Validate returns an error if a flag is invalid, or if the proxy would forward to itself or one of the edge's other
// addresses.
func (c Config) Validate(others ...string) error {
	lists := slices.Concat(c.Policies, c.Routes, c.Exempt, c.Refund, c.Trust)
	if c.Addr+c.To+c.CORSOrigin+c.AccessLog == "" && len(lists) == 0 {
		return nil
	}
	if c.Drain < 0 {
		return fmt.Errorf("--proxy-drain: %v is negative; use a duration like 30s", c.Drain)
	}
	s, err := c.parse()
	if err != nil {
		return err
	}
	isOwn := func(listener string) bool { return reaches(s.address, listener) }
	if c.To == c.Addr || isOwn(c.Addr) || slices.ContainsFunc(others, isOwn) {
		return fmt.Errorf("--proxy-to: %s is this edge's own address; use your application's", c.To)
	}
	return nil
}

// PolicyNames returns the policies that a valid configuration checks on any route.
func (c Config) PolicyNames() []string {
	s, _ := c.parse()
	return s.routes.policyNames()
}

// TrustedPeers returns a function that reports whether a peer is a proxy in front, for a valid configuration.
func (c Config) TrustedPeers() func(peer netip.Addr) bool {
	s, _ := c.parse()
	return s.trust.covers
}

func (c Config) parse() (s settings, err error) {
	if c.Addr == "" || c.To == "" {
		return s, errors.New("the reverse proxy needs --proxy-addr and --proxy-to; set both")
	}
	_, onUnixSocket := socketPath(c.Addr)
	if _, _, err := net.SplitHostPort(c.Addr); !onUnixSocket && (err != nil || c.Addr == "unix:") {
		return s, fmt.Errorf("--proxy-addr: %q is not HOST:PORT or unix:PATH; use one like 127.0.0.1:8080", c.Addr)
	}
	if onUnixSocket && slices.Contains(c.Trust, "none") {
		return s, errors.New("--proxy-trust none: on a Unix socket, visitors would have no address; remove the flag")
	}
	if s.network, s.address, err = parseTarget(c.To); err != nil {
		return s, err
	}
	if s.routes, err = parseRoutes(c.Policies, c.Routes, c.Exempt); err != nil {
		return s, err
	}
	if s.refunds, err = parseRefunds(c.Refund, s.routes.policyNames()); err != nil {
		return s, err
	}
	if s.trust, err = parseTrust(c.Trust); err != nil {
		return s, err
	}
	s.origin, err = parseOrigin(c.CORSOrigin)
	return s, err
}

func socketPath(addr string) (path string, ok bool) {
	path, ok = strings.CutPrefix(addr, "unix:")
	return path, ok && path != ""
}

func parseTarget(to string) (network, address string, err error) {
	if path, ok := socketPath(to); ok {
		return "unix", path, nil
	}
	u, err := url.Parse(to)
	if err != nil || u.Port() == "" || strings.TrimSuffix(to, "/") != "http://"+u.Host {
		return "", "", errors.New("--proxy-to must be http://HOST:PORT or unix:PATH, " +
			"without TLS, a login or a URL path; use one like http://127.0.0.1:3000")
	}
	return "tcp", u.Host, nil
}

// reaches reports whether a connection to target ends at a local listener, as far as their spellings show.
func reaches(target, listener string) bool {
	host, port, err := net.SplitHostPort(target)
	ownHost, ownPort, _ := net.SplitHostPort(listener)
	isLocal := func(host string) bool {
		return host == "" || clientip.IsLoopback(host) || net.ParseIP(host).IsUnspecified()
	}
	return err == nil && port == ownPort && (host == ownHost || isLocal(host) && isLocal(ownHost))
}
