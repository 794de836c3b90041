package main

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
)

const (
	// firstTry is how long the endpoints have to respond before we try the addresses that we
	// remember. It is also how long an endpoint may refuse connections: its node may be starting.
	firstTry = 500 * time.Millisecond
	// stragglerWait is how long we wait for more nodes once one has responded.
	stragglerWait = 100 * time.Millisecond
)

// connect returns a client of the nodes that respond. It is closed when the command ends.
func (a *app) connect(ctx context.Context) (*client.Client, error) {
	opts, err := a.options()
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, a.timeout)
	defer cancel()
	known := a.loadCache()
	up, cluster, err := probeEndpoints(ctx, firstTry, a.endpoints, opts)
	why := strings.Join(a.endpoints, ", ") + " does not respond"
	var outside *outsiderError
	if errors.As(err, &outside) {
		why, known = outside.Error(), a.cacheEntry(&outside.cluster)
	}
	if errors.Is(err, client.ErrUnavailable) && len(known.Nodes) > 0 {
		// Only the same cluster will do: the addresses may belong to another one by now.
		if others, c, err := probeEndpoints(ctx, a.timeout/2, known.Nodes, opts); err == nil && c.ClusterID == known.ClusterID {
			fmt.Fprintf(a.err, "%s; using %s of the same cluster\n", why, others[0])
			return a.newClient(others, opts)
		}
	}
	if err != nil && !isSpecific(err) && !isRefused(err) && ctx.Err() == nil {
		if isTerminal(a.err) {
			fmt.Fprintf(a.err, "no node responds at %s yet; trying for %s\n", strings.Join(a.endpoints, ", "), a.timeout)
		}
		up, cluster, err = probeEndpoints(ctx, a.timeout, a.endpoints, opts)
	}
	if err != nil {
		return nil, a.unreachable(err)
	}
	a.saveCache(known, &cluster)
	return a.newClient(up, opts)
}

func (a *app) newClient(nodes []string, opts []client.Option) (_ *client.Client, err error) {
	a.nodes = nodes
	a.client, err = client.New(nodes, opts...)
	return a.client, err
}

// outsiderError means that a node responds, but is not a member of its cluster.
type outsiderError struct{ cluster api.Cluster }

func (e *outsiderError) Error() string {
	if !e.cluster.Removed {
		return e.cluster.NodeID + " is waiting for approval to join the cluster"
	}
	return e.cluster.NodeID + " was removed from the cluster and should be stopped"
}
func (e *outsiderError) Unwrap() error { return client.ErrUnavailable }

// isSpecific reports whether an error says more than that a node doesn't respond.
func isSpecific(err error) bool {
	var outside *outsiderError
	var untrusted *tls.CertificateVerificationError
	return !errors.Is(err, client.ErrUnavailable) || errors.As(err, &outside) || errors.As(err, &untrusted) || errors.Is(err, http.ErrSchemeMismatch)
}

func isRefused(err error) bool { return errors.Is(err, syscall.ECONNREFUSED) }

// probeEndpoints asks all endpoints at the same time, and returns those that respond, with the
// first answer. If none does, it returns the most specific error. That is a refused connection only
// if all endpoints refuse them.
func probeEndpoints(ctx context.Context, within time.Duration, endpoints []string, opts []client.Option) (up []string, first api.Cluster, err error) {
	ctx, cancel := context.WithTimeout(ctx, within)
	defer cancel()
	type answer struct {
		endpoint string
		cluster  api.Cluster
		err      error
	}
	answers := make(chan answer, len(endpoints))
	for _, e := range endpoints {
		c, err := client.New([]string{e}, opts...)
		if err != nil {
			return nil, first, usagef("%s", strings.TrimPrefix(err.Error(), client.ErrInvalidRequest.Error()+": "))
		}
		go func() {
			defer c.Close()
			try, stop := context.WithTimeout(ctx, firstTry)
			defer stop()
			cluster, err := c.Cluster(try)
			if err != nil && !isSpecific(err) && !isRefused(err) && ctx.Err() == nil {
				cluster, err = c.Cluster(ctx)
			}
			if cluster.Removed || slices.ContainsFunc(cluster.Waiting, func(m api.MemberRequest) bool { return m.ID == cluster.NodeID }) {
				err = &outsiderError{cluster}
			}
			answers <- answer{e, cluster, err}
		}()
	}
	for range endpoints {
		switch got := <-answers; {
		case err != nil && got.err != nil && (isSpecific(err) || isRefused(got.err)): // keep the more specific error
		case got.err != nil:
			err = got.err
		case up == nil:
			first = got.cluster
			time.AfterFunc(stragglerWait, cancel)
			fallthrough
		default:
			up = append(up, got.endpoint)
		}
	}
	if up != nil {
		err = nil
	}
	return up, first, err
}
