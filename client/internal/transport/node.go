package transport

import (
	"errors"
	"fmt"
	"net/url"
	"strings"
	"sync/atomic"
	"time"

	"github.com/rlstore/rlstore/api"
)

// unhealthyTime is how long the client prefers other nodes after a node fails to respond. It outlasts the
// next attempt, so that a call rarely waits for the same silent node twice.
const unhealthyTime = AttemptTimeout + time.Second

// Node is the address of a node, and what the client knows about its health. It is safe for concurrent use.
type Node struct {
	// TokenErr, if not nil, says why the token must not go to this node. Don't send it any requests.
	TokenErr error

	t        *Transport
	base     *url.URL // without a trailing slash
	streams  streamPool
	failedAt atomic.Pointer[time.Time] // when it last failed to respond, or nil
}

// NewNode returns the node with a base URL. Without a scheme, it is http.
func (t *Transport) NewNode(address string) (*Node, error) {
	if !strings.Contains(address, "://") {
		address = "http://" + address
	}
	u, err := url.Parse(strings.TrimSuffix(address, "/"))
	switch {
	case strings.Contains(address, ",http"):
		return nil, api.NewProblem(api.InvalidRequest, "endpoint %q has several URLs; pass each one separately", address)
	case err != nil:
		return nil, fmt.Errorf("endpoint %q is not a base URL such as http://127.0.0.1:8101: %w", address, errors.Unwrap(err))
	case u.Scheme != "http" && u.Scheme != "https" || u.Host == "" || u.RawQuery != "" || u.Fragment != "":
		return nil, fmt.Errorf("endpoint %q is not a base URL such as http://127.0.0.1:8101", address)
	}
	return &Node{TokenErr: t.checkToken(u), t: t, base: u, streams: streamPool{idle: make(chan *stream, maxIdleConns)}}, nil
}

// String returns the base URL without a password.
func (n *Node) String() string { return n.base.Redacted() }

// SameAs reports whether two nodes have the same base URL.
func (n *Node) SameAs(other *Node) bool { return n.base.String() == other.base.String() }

// UsesTLS reports whether the scheme is https.
func (n *Node) UsesTLS() bool { return n.base.Scheme == "https" }

// Healthy reports whether the node may get requests, and has not failed recently.
func (n *Node) Healthy() bool {
	failedAt := n.failedAt.Load()
	return n.TokenErr == nil && (failedAt == nil || time.Since(*failedAt) >= unhealthyTime)
}

// MarkUnhealthy makes the client prefer other nodes for a while.
func (n *Node) MarkUnhealthy(why error) {
	if n.Healthy() {
		n.t.cfg.Logger.Warn("rlstore: a node is not responding", "node", n.String(), "error", why)
	}
	n.failedAt.Store(new(time.Now()))
}

// MarkHealthy undoes [Node.MarkUnhealthy].
func (n *Node) MarkHealthy() { n.failedAt.Store(nil) }
