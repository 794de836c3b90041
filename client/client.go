package client

import (
	"context"
	"errors"
	"log/slog"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rlstore/rlstore/internal/membucket"
	"github.com/rlstore/rlstore/internal/wire"
)

// Client is a client of a cluster. It is safe for concurrent use; create one per process.
type Client struct {
	config
	ownHTTP       bool                     // the client created its HTTP transport, so Close closes it
	authorization atomic.Pointer[[]string] // value of the header; nil without a token
	dir           *directory
	calls         sync.Pool        // of *call
	memory        *membucket.Table // leases, soft buckets and local buckets
	policies      policyCache
	policyFetches sync.Map // name to policyFetch

	ctx     context.Context // ends with Close
	cancel  context.CancelFunc
	closed  atomic.Bool
	running sync.WaitGroup // goroutines that Close waits for
}

// New returns a client for a cluster. endpoints are the base URLs of some of its nodes, such
// as http://127.0.0.1:8101 or just 127.0.0.1:8101; the client finds the others. New does not use the network.
func New(endpoints []string, opts ...Option) (*Client, error) {
	cfg := config{timeout: defaultTimeout, maxInFlight: defaultInFlight}
	for _, o := range opts {
		o(&cfg)
	}
	switch {
	case cfg.timeout <= 0:
		return nil, newError(ErrInvalidRequest, errors.New("the timeout must be positive"), nil)
	case cfg.maxInFlight < 1:
		return nil, newError(ErrInvalidRequest, errors.New("WithMaxInFlight must be at least 1"), nil)
	case cfg.http != nil && cfg.tls != nil:
		return nil, newError(ErrInvalidRequest, errors.New("WithTLS and WithHTTPClient can't be combined"), nil)
	}
	c := &Client{config: cfg}
	c.policies.byName = map[string]*wire.SetInfo{}
	if c.clock == nil {
		c.clock = membucket.MachineClock()
	}
	c.memory = membucket.NewTable(membucket.Config{Clock: c.clock, Send: c.sendLeaseRequest, Derive: limitsOf})
	if c.logger == nil {
		c.logger = slog.New(slog.DiscardHandler)
	}
	if c.http == nil {
		c.http, c.ownHTTP = &http.Client{Transport: newTransport(cfg.tls)}, true
	}
	// Nodes don't redirect, and following a redirect could leak the token to another server.
	c.http = new(*c.http)
	c.http.CheckRedirect = func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }
	err := c.loadToken()
	if err != nil {
		return nil, newError(ErrInvalidRequest, err, nil)
	}
	c.ctx, c.cancel = context.WithCancel(context.Background())
	if c.dir, err = newDirectory(c, endpoints); err != nil {
		return nil, err
	}
	return c, nil
}

// returnTimeout is how long Close waits for leases to be returned.
const returnTimeout = time.Second

// Close closes the client. It first returns leases and charges what soft buckets have spent,
// which takes at most a second. Calls that are still waiting return [ErrClosed], together with
// an error that says whether they may have been applied. When Close returns, the client
// has no requests in flight.
func (c *Client) Close() error {
	if c.closed.Swap(true) {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), min(returnTimeout, c.timeout))
	c.memory.Close(ctx)
	cancel()
	var waiting []*call
	for _, s := range c.dir.close() {
		waiting = append(waiting, s.close()...)
	}
	for _, cl := range waiting {
		cl.abort(ErrClosed)
	}
	c.cancel()
	c.running.Wait()
	c.memory.AwaitRequests(context.Background()) // they have all failed by now
	if c.ownHTTP {
		c.http.CloseIdleConnections()
	}
	return nil
}

// timeoutFor returns the client's timeout, or 0 if ctx has its own deadline.
func (c *Client) timeoutFor(ctx context.Context) time.Duration {
	if _, ok := ctx.Deadline(); ok {
		return 0
	}
	return c.timeout
}

// withTimeout returns a context that ends with ctx or with the client. If ctx has no deadline, the
// client's timeout applies.
func (c *Client) withTimeout(ctx context.Context) (context.Context, context.CancelFunc) {
	if _, ok := ctx.Deadline(); ok {
		return c.untilClosed(context.WithCancel(ctx))
	}
	return c.untilClosed(context.WithTimeout(ctx, c.timeout))
}

// untilClosed makes [Client.Close] cancel ctx.
func (c *Client) untilClosed(ctx context.Context, cancel context.CancelFunc) (context.Context, context.CancelFunc) {
	stop := context.AfterFunc(c.ctx, cancel)
	return ctx, func() { stop(); cancel() }
}

// stopReason returns why a context from withTimeout has ended.
func (c *Client) stopReason(ctx context.Context) error {
	if c.closed.Load() {
		return ErrClosed
	}
	return ctx.Err()
}
