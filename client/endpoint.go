package client

import (
	"errors"
	"fmt"
	"net/url"
	"strings"
	"sync/atomic"
	"time"
)

// endpoint is the address of a node, and what the client knows about its health.
type endpoint struct {
	base    *url.URL // without a trailing slash
	streams streamPool

	tokenErr error // if not nil, the token must not go to this node, so takes reach it through other nodes

	failedAt atomic.Pointer[time.Time] // when it last failed to respond, or nil
}

// String returns the base URL without a password.
func (e *endpoint) String() string { return e.base.Redacted() }

func (e *endpoint) healthy() bool {
	failedAt := e.failedAt.Load()
	return e.tokenErr == nil && (failedAt == nil || time.Since(*failedAt) >= unhealthyTime)
}

// parseEndpoint parses a base URL. Without a scheme, it is http.
func parseEndpoint(s string) (*endpoint, error) {
	if !strings.Contains(s, "://") {
		s = "http://" + s
	}
	u, err := url.Parse(strings.TrimSuffix(s, "/"))
	switch {
	case strings.Contains(s, ",http"):
		return nil, invalidRequest("endpoint %q has several URLs; pass each one separately", s)
	case err != nil:
		return nil, newError(ErrInvalidRequest, fmt.Errorf("endpoint %q is not a base URL such as http://127.0.0.1:8101: %w",
			s, errors.Unwrap(err)), nil)
	case u.Scheme != "http" && u.Scheme != "https" || u.Host == "" || u.RawQuery != "" || u.Fragment != "":
		return nil, newError(ErrInvalidRequest, fmt.Errorf("endpoint %q is not a base URL such as http://127.0.0.1:8101", s), nil)
	}
	return &endpoint{base: u, streams: streamPool{idle: make(chan *stream, maxIdleConns)}}, nil
}

// unhealthyTime is how long the client prefers other nodes after a node fails to respond. It outlasts the
// next attempt, so that a call rarely waits for the same silent node twice.
const unhealthyTime = attemptTimeout + time.Second
