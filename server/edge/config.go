package edge

import (
	"crypto/sha256"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"strings"

	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/text/human"
	"github.com/rlstore/rlstore/internal/util/clientip"
	"github.com/rlstore/rlstore/server/edge/proxy"
)

// Config configures an edge. Its fields are the flags of the same names.
type Config struct {
	HTTPAddr        string
	RedisAddr       string              // may be ""
	CertsDir        string              // may be ""
	CallerTokenFile string              // may be ""
	CallerTokens    [][sha256.Size]byte // their hashes, as read from that file
	FailOpen        []string
	Insecure        bool
	Proxy           proxy.Config // may be empty
	Logger          *slog.Logger
}

// Validate returns an error if an address or a name is invalid, or if strangers could use the edge's token.
func (c *Config) Validate() error {
	for _, port := range []struct{ flag, addr string }{{"--http-addr", c.HTTPAddr}, {"--redis-addr", c.RedisAddr}} {
		if port.addr == "" && port.flag == "--redis-addr" {
			continue
		}
		host, _, err := net.SplitHostPort(port.addr)
		switch {
		case err != nil:
			return fmt.Errorf("%s: %q is not host:port, such as 127.0.0.1:8201", port.flag, port.addr)
		case !clientip.IsLoopback(host) && !c.Insecure && (c.CertsDir == "" || c.CallerTokens == nil):
			return fmt.Errorf("%s: other machines can reach %s, and would have the rights of the edge's token. "+
				"Set --certs-dir and --caller-token-file, or set --insecure if only trusted machines can connect",
				port.flag, port.addr)
		}
	}
	if err := c.Proxy.Validate(c.HTTPAddr, c.RedisAddr); err != nil {
		return err
	}
	return checkFailOpen(c.openPolicies(), c.Proxy.PolicyNames())
}

func (c *Config) openPolicies() (names []string) {
	for _, name := range c.FailOpen {
		names = append(names, strings.TrimSpace(name))
	}
	return names
}

// checkFailOpen refuses the mistakes that would otherwise show only in an outage. A name that the proxy doesn't use may
// be for the other ports, so it counts as misspelled only if one of the proxy's policies is missing.
func checkFailOpen(open, proxied []string) error {
	missing := slices.IndexFunc(proxied, func(name string) bool { return !slices.Contains(open, name) })
	for _, name := range open {
		if slices.Contains(proxied, name) {
			continue
		}
		if _, err := human.Bool(name); err == nil && len(open) == 1 {
			return fmt.Errorf("--fail-open: %q is a Boolean; list policies such as site,web, or omit the setting", name)
		}
		if err := policy.CheckName(name); err != nil {
			return fmt.Errorf("--fail-open: %w", err)
		}
		if missing >= 0 {
			return fmt.Errorf("--fail-open: the reverse proxy doesn't use %q, and its policy %q isn't listed; "+
				"correct the name, or serve other callers from a separate edge", name, proxied[missing])
		}
	}
	return nil
}
