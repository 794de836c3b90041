package cli

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"path/filepath"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/cmd/rlstore/internal/discover"
	"github.com/rlstore/rlstore/observe/health"
)

// runE is the type of a command's RunE.
type runE = func(*cobra.Command, []string) error

// WithClient returns a RunE that connects and then calls run. Check arguments in PreRunE, so that mistakes
// are reported even without a cluster.
func (a *App) WithClient(run func(ctx context.Context, c *client.Client, args []string) error) runE {
	return func(cmd *cobra.Command, args []string) error {
		c, err := a.Connect(cmd.Context())
		if err != nil {
			return err
		}
		return run(cmd.Context(), c, args)
	}
}

// Connect returns a client for the nodes that respond. The client is closed when the command ends.
func (a *App) Connect(ctx context.Context) (*client.Client, error) {
	c, err := a.NewClient(a.Endpoints) // only to check the flags
	if err != nil {
		return nil, err
	}
	c.Close()
	finder := discover.Finder{Endpoints: a.Endpoints, NewClient: a.NewClient}
	// Without TLS, any machine that has taken over a cached address could pose as a node and get the token.
	if a.CacheDir != "" && !a.plainToken {
		finder.Cache = discover.Cache(filepath.Join(a.CacheDir, "rlstore"))
	}
	ctx, cancel := context.WithTimeout(ctx, a.Timeout)
	defer cancel()
	found, err := finder.Find(ctx)
	if err != nil {
		return nil, a.withAdvice(err)
	}
	if found.FallbackReason != "" {
		fmt.Fprintf(a.Stderr, "%s; using %s in the same cluster\n", found.FallbackReason, found.URLs[0])
	}
	if a.client, err = a.NewClient(found.URLs); err != nil {
		return nil, err
	}
	return a.client, a.bareSecret.check(ctx, a.client)
}

// withAdvice adds advice to the error if no node has responded.
func (a *App) withAdvice(err error) error {
	if proxy := proxyFor(a.Endpoints[0]); proxy != nil && api.AsProblem(err).Code != api.Unauthorized {
		return errors.Join(err, fmt.Errorf("HTTP_PROXY or HTTPS_PROXY sends the requests through %s; "+
			"check that proxy, or add the nodes to NO_PROXY", proxy.Host))
	}
	if advice := a.LocalNodeAdvice(); advice != nil {
		return errors.Join(err, advice)
	}
	if _, responded := errors.AsType[*api.Problem](err); responded || !errors.Is(err, context.DeadlineExceeded) {
		return err
	}
	if dns, ok := errors.AsType[*net.DNSError](err); ok && !dns.IsNotFound {
		return errors.Join(err, errors.New("check this machine's name servers (DNS); if they are slow, raise --timeout"))
	}
	if !errors.Is(err, syscall.ECONNREFUSED) {
		return errors.Join(err, errors.New("check --endpoints, the network, and whether the nodes are running"))
	}
	advice := "start the cluster, or set --endpoints to its HTTP addresses (default port: 8101)"
	if a.Endpoints[0] == DefaultEndpoint {
		advice += "; to try rlstore, run 'rlstore dev'"
	}
	return errors.Join(err, errors.New(advice))
}

// proxyFor returns the proxy that the environment sets for an endpoint, or nil.
func proxyFor(endpoint string) (proxy *url.URL) {
	if u, err := url.Parse(endpoint); err == nil {
		proxy, _ = http.ProxyFromEnvironment(&http.Request{URL: u})
	}
	return proxy
}

// lostMajority says which nodes are missing, if the cluster has no majority right now. Otherwise, it returns "".
func (a *App) lostMajority() string {
	if a.client == nil {
		return ""
	}
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Second)
	defer cancel()
	c, err := a.client.Cluster(ctx)
	if err != nil || c.Redacted || !health.LostMajority(&c) {
		return ""
	}
	return health.Problems(&c)[0]
}

// EnsurePolicy creates p, unless a policy with its name exists.
func EnsurePolicy(ctx context.Context, c *client.Client, p api.Policy) (created bool, err error) {
	if _, err := c.Policy(ctx, p.Name); !errors.Is(err, client.ErrUnknownPolicy) {
		return false, err
	}
	_, err = c.PutPolicy(ctx, p)
	return err == nil, err
}
