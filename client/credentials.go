package client

import (
	"errors"
	"fmt"
	"net/netip"
	"net/url"
	"os"
	"slices"
	"strings"
	"unicode"
)

// WithToken sends a token with every request, to the endpoints of [New] and to the other nodes
// of the cluster. It is only sent over TLS or to this machine; see [WithPlainToken].
func WithToken(token string) Option { return func(c *config) { c.token = token } }

// WithTokenFile is like [WithToken], but reads the token from a file. If a node rejects the token, the
// client reads the file again, so you can replace the token without a restart.
func WithTokenFile(path string) Option { return func(c *config) { c.tokenFile = path } }

// WithPlainToken also sends the token without TLS. Use it only if something else encrypts the
// connections, such as a service mesh. Otherwise, anyone on the network can read the token.
func WithPlainToken() Option { return func(c *config) { c.plainToken = true } }

// loadToken loads the token for the Authorization header. It rejects a token that can't be sent in a header,
// which would otherwise look like an unresponsive node.
func (c *Client) loadToken() error {
	token, from := c.token, "the token"
	if c.tokenFile != "" {
		if token != "" {
			return errors.New("WithToken and WithTokenFile can't be combined")
		}
		text, err := os.ReadFile(c.tokenFile)
		if err != nil {
			return fmt.Errorf("cannot read the token file: %w", err)
		}
		token, from = strings.TrimSpace(string(text)), "the token in "+c.tokenFile
		if token == "" {
			return fmt.Errorf("the token file %s is empty", c.tokenFile)
		}
	} else if token == "" {
		return nil
	}
	isInvalid := func(r rune) bool { return unicode.IsSpace(r) || unicode.IsControl(r) }
	if strings.ContainsFunc(token, isInvalid) {
		return fmt.Errorf("%s must be a single word without spaces", from)
	}
	c.authorization.Store(&[]string{"Bearer " + token})
	return nil
}

// checkToken returns an error if the token must not be sent to this address.
func (c *Client) checkToken(to *url.URL) error {
	if c.authorization.Load() == nil || c.plainToken || to.Scheme == "https" {
		return nil
	}
	if ip, err := netip.ParseAddr(to.Hostname()); err == nil && ip.IsLoopback() || to.Hostname() == "localhost" {
		return nil
	}
	return fmt.Errorf("the token was not sent to %s, because others on the network could read it. Use https. "+
		"If something else encrypts the connection, such as a service mesh, use --plain-token (in Go: client.WithPlainToken)",
		to.Redacted())
}

// tokenChanged reloads the token file, and reports whether its token differs from the rejected one.
func (c *Client) tokenChanged(rejected *[]string) bool {
	if c.tokenFile == "" {
		return false
	}
	if err := c.loadToken(); err != nil {
		c.logger.Warn("rlstore: a node has rejected the token, and there is no new one", "error", err)
		return false
	}
	return !slices.Equal(*c.authorization.Load(), *rejected)
}
