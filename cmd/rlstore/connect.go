package main

import (
	"context"
	"crypto/sha256"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/describe"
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

// diagnose returns the text of an error. If a command failed because the cluster has lost its
// majority, the text says that instead of what happened at single nodes.
func (a *app) diagnose(err error) string {
	text := errorText(err)
	kind := client.ErrUnavailable
	switch exitCode(err) {
	case exitUnavailable:
	case exitUnknown:
		kind = client.ErrOutcomeUnknown
	default:
		return text
	}
	opts, err := a.options()
	if err != nil || len(a.nodes) == 0 {
		return text
	}
	_, c, err := probeEndpoints(context.Background(), 4*firstTry, a.nodes, opts)
	if err != nil || hidesState(&c) {
		return text
	}
	if markStopped(&c); !describe.LostMajority(&c) {
		return text
	}
	outcome := strings.TrimPrefix(kind.Error(), "rlstore is ")
	before, _, found := strings.Cut(text, outcome) // such as the name of a policy
	if !found {
		before = ""
	}
	return before + outcome + "; " + describe.Problems(&c)[0]
}

// unreachable explains that no node responds.
func (a *app) unreachable(err error) error {
	why := "timed out"
	var dns *net.DNSError
	var errno syscall.Errno
	var outside *outsiderError
	var answer *api.Problem
	switch {
	case errors.As(err, &outside):
		why = outside.Error()
	case isSpecific(err), errors.As(err, &answer):
		return err
	case errors.As(err, &dns):
		why = fmt.Sprintf("looking up %s: %s", dns.Name, dns.Err)
	case errors.As(err, &errno):
		why = errno.Error()
	}
	return &messageError{fmt.Sprintf("no node responds at %s (%s), so nothing was applied. "+
		"Start the cluster, or name its nodes with --endpoints", strings.Join(a.endpoints, ", "), why), err}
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

// cachedCluster is what a file in the user's cache directory knows about a cluster: if one node doesn't
// respond, the others may.
type cachedCluster struct {
	ClusterID string   `json:"cluster_id"`
	Endpoints []string `json:"endpoints"` // as the user wrote them; nodes may call themselves something else
	Nodes     []string `json:"nodes"`
}

// cacheFile returns the path for the current endpoints, or "" if there is no cache.
func (a *app) cacheFile() string {
	if a.cache == "" {
		return ""
	}
	key := sha256.Sum256([]byte(strings.Join(slices.Sorted(slices.Values(a.endpoints)), " ")))
	return filepath.Join(a.cache, "rlstore", fmt.Sprintf("cluster-%x.json", key[:8]))
}

// loadCache returns the cluster that was last seen at any of the endpoints.
func (a *app) loadCache() (last cachedCluster) {
	if a.plainToken || a.cache == "" {
		return last // another program may have an old address by now, and must not get the token
	}
	dir := filepath.Join(a.cache, "rlstore")
	files, _ := os.ReadDir(dir)
	var newest time.Time
	for _, f := range files {
		var m cachedCluster
		text, err := os.ReadFile(filepath.Join(dir, f.Name()))
		info, gone := f.Info()
		if errors.Join(err, gone) != nil || json.Unmarshal(text, &m) != nil || !info.ModTime().After(newest) {
			continue
		}
		if slices.ContainsFunc(a.endpoints, func(e string) bool { return slices.Contains(m.Endpoints, e) || slices.Contains(m.Nodes, e) }) {
			last, newest = m, info.ModTime()
		}
	}
	return last
}

func (a *app) cacheEntry(c *api.Cluster) cachedCluster {
	return cachedCluster{ClusterID: c.ClusterID, Endpoints: a.endpoints, Nodes: a.addresses(c)}
}

// addresses returns the base URLs of all nodes. Like the client, it uses https for all of them if the
// endpoints do.
func (a *app) addresses(c *api.Cluster) (urls []string) {
	for _, n := range c.Nodes {
		if rest, plain := strings.CutPrefix(n.HTTP, "http://"); plain && strings.HasPrefix(a.endpoints[0], "https://") {
			n.HTTP = "https://" + rest
		}
		urls = append(urls, n.HTTP)
	}
	return urls
}

// saveCache replaces the file if something has changed. It can fail without harm.
func (a *app) saveCache(known cachedCluster, c *api.Cluster) {
	now := a.cacheEntry(c)
	path := a.cacheFile()
	if path == "" || c.ClusterID == "" || now.ClusterID == known.ClusterID && slices.Equal(now.Nodes, known.Nodes) {
		return
	}
	text, err := json.Marshal(now)
	if err != nil || os.MkdirAll(filepath.Dir(path), 0o700) != nil {
		return
	}
	f, err := os.CreateTemp(filepath.Dir(path), "new-*") // other commands may write the same file
	if err != nil {
		return
	}
	defer os.Remove(f.Name())
	_, err = f.Write(text)
	if errors.Join(err, f.Close()) == nil {
		_ = os.Rename(f.Name(), path)
	}
}
