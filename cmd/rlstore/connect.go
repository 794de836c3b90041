package main

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/internal/describe"
)

const (
	// probeTimeout is how long the endpoints have to respond before we try the cached
	// addresses. It is also how long an endpoint may refuse connections: its node may be starting.
	probeTimeout = 500 * time.Millisecond
	// stragglerWait is how long we wait for more nodes once one has responded.
	stragglerWait = 100 * time.Millisecond
)

// withClient returns a RunE that connects and then calls run. Check arguments in PreRunE, so that mistakes
// are reported even without a cluster.
func (a *app) withClient(run func(ctx context.Context, c *client.Client, args []string) error) func(*cobra.Command,
	[]string) error {
	return func(cmd *cobra.Command, args []string) error {
		c, err := a.connect(cmd.Context())
		if err != nil {
			return err
		}
		return run(cmd.Context(), c, args)
	}
}

// connect returns a client for the nodes that respond. It tries the endpoints, then cached nodes of the same
// cluster, then the endpoints again until --timeout. The client is closed when the command ends.
func (a *app) connect(ctx context.Context) (*client.Client, error) {
	opts, err := a.clientOptions()
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, a.timeout)
	defer cancel()
	known := a.loadCache()
	up, cluster, err := probeEndpoints(ctx, probeTimeout, a.endpoints, opts)
	why := strings.Join(a.endpoints, ", ") + " is not responding"
	var notMember *notMemberError
	if errors.As(err, &notMember) {
		why, known = notMember.Error(), a.cacheEntry(&notMember.cluster)
	}
	if errors.Is(err, client.ErrUnavailable) && len(known.Nodes) > 0 {
		// Only the same cluster will do: the addresses may belong to another one by now.
		if others, c, err := probeEndpoints(ctx, a.timeout/2, known.Nodes, opts); err == nil && c.ClusterID == known.ClusterID {
			fmt.Fprintf(a.stderr, "%s; using %s in the same cluster\n", why, others[0])
			return a.newClient(others, opts)
		}
	}
	if isWorthRetrying(err) && ctx.Err() == nil {
		if isTerminal(a.stderr) {
			fmt.Fprintf(a.stderr, "no response from %s yet; trying for %s\n", strings.Join(a.endpoints, ", "), a.timeout)
		}
		up, cluster, err = probeEndpoints(ctx, a.timeout, a.endpoints, opts)
	}
	if err != nil {
		return nil, a.unreachableError(err)
	}
	a.saveCache(known, &cluster)
	return a.newClient(up, opts)
}

func (a *app) newClient(nodes []string, opts []client.Option) (_ *client.Client, err error) {
	a.nodes = nodes
	a.client, err = client.New(nodes, opts...)
	return a.client, err
}

// probeEndpoints asks all endpoints concurrently. It returns those that respond, and the first response.
// If none responds, it returns the most informative error: "connection refused" only if all of them refuse.
func probeEndpoints(ctx context.Context, timeout time.Duration, endpoints []string, opts []client.Option) (
	up []string, first api.Cluster, err error,
) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	type result struct {
		endpoint string
		cluster  api.Cluster
		err      error
	}
	results := make(chan result, len(endpoints))
	for _, endpoint := range endpoints {
		c, err := client.New([]string{endpoint}, opts...)
		if err != nil {
			return nil, first, usagef("%s", errorText(err))
		}
		go func() {
			defer c.Close()
			cluster, err := probe(ctx, c)
			results <- result{endpoint, cluster, err}
		}()
	}

	for range endpoints {
		r := <-results
		if r.err != nil {
			err = moreInformative(err, r.err)
			continue
		}
		if up == nil {
			first = r.cluster
			time.AfterFunc(stragglerWait, cancel)
		}
		up = append(up, r.endpoint)
	}
	if up == nil {
		return nil, first, err
	}
	return up, first, nil
}

// probe asks one node about its cluster. Only a node that seems slow gets more time than probeTimeout.
func probe(ctx context.Context, c *client.Client) (api.Cluster, error) {
	quick, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	cluster, err := c.Cluster(quick)
	if isWorthRetrying(err) && ctx.Err() == nil {
		cluster, err = c.Cluster(ctx)
	}
	if describe.IsWaiting(&cluster, cluster.NodeID) || cluster.Removed {
		return cluster, &notMemberError{cluster}
	}
	return cluster, err
}

// moreInformative returns the error that tells the user more. earlier may be nil.
func moreInformative(earlier, later error) error {
	if earlier != nil && (isSpecific(earlier) || isRefused(later)) {
		return earlier
	}
	return later
}

// notMemberError means that a node responds, but is not a member of its cluster.
type notMemberError struct{ cluster api.Cluster }

func (e *notMemberError) Error() string {
	if !e.cluster.Removed {
		return e.cluster.NodeID + " is waiting for approval to join the cluster"
	}
	return e.cluster.NodeID + " was removed from the cluster and should be stopped"
}
func (e *notMemberError) Unwrap() error { return client.ErrUnavailable }

// isSpecific reports whether an error says more than that a node doesn't respond.
func isSpecific(err error) bool {
	var notMember *notMemberError
	var untrusted *tls.CertificateVerificationError
	return !errors.Is(err, client.ErrUnavailable) || errors.As(err, &notMember) ||
		errors.As(err, &untrusted) || errors.Is(err, http.ErrSchemeMismatch)
}

func isRefused(err error) bool { return errors.Is(err, syscall.ECONNREFUSED) }

// isWorthRetrying reports whether an error could mean that a node is merely slow.
func isWorthRetrying(err error) bool { return err != nil && !isSpecific(err) && !isRefused(err) }

// unreachableError explains that no node responds.
func (a *app) unreachableError(err error) error {
	why := "timed out"
	var dns *net.DNSError
	var errno syscall.Errno
	var notMember *notMemberError
	var problem *api.Problem
	switch {
	case errors.As(err, &notMember):
		why = notMember.Error()
	case isSpecific(err), errors.As(err, &problem):
		return err
	case errors.As(err, &dns):
		why = fmt.Sprintf("looking up %s: %s", dns.Name, dns.Err)
	case errors.As(err, &errno):
		why = errno.Error()
	}
	advice := "Start the cluster, or specify its nodes with --endpoints"
	if a.endpoints[0] == defaultEndpoint {
		advice += ". To try rlstore, run 'rlstore dev'"
	} else if u, err := url.Parse(a.endpoints[0]); err == nil && u.Port() == "" {
		advice = "Is the port missing? The default is 8101"
	}
	text := fmt.Sprintf("no response from %s (%s)%s. %s", strings.Join(a.endpoints, ", "), why, nothingApplied, advice)
	return &messageError{text, err}
}
