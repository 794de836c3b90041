// Package discover selects the nodes that a command connects to.
//
// The Go client discovers other nodes through the first one that responds, and keeps their addresses in memory. A
// command is too short-lived to benefit from that, so if its only endpoint is down, it needs addresses cached by an
// earlier run. It also shouldn't wait for each unresponsive endpoint in sequence, or trust a node that has left the
// cluster.
package discover

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/observe/health"
)

const (
	// quickTimeout is how long the endpoints have to respond before we also ask other nodes. We also keep trying a
	// node that refuses connections for this long, because it may be starting.
	quickTimeout = 500 * time.Millisecond
	// stragglerWait is how long we wait for more nodes once one has responded.
	stragglerWait = 100 * time.Millisecond
)

// Finder finds the members of a cluster that respond.
type Finder struct {
	Endpoints []string // base URLs; at least one
	NewClient func(endpoints []string, opts ...client.Option) (*client.Client, error)
	Cache     Cache
}

// Found is the result of [Finder.Find].
type Found struct {
	URLs           []string    // of the members that have responded
	Cluster        api.Cluster // as the first of them sees it
	FallbackReason string      // why URLs lists nodes other than the endpoints, or ""
}

// withAnswer adds a node's answer to f, which may be nil. The first answer decides which cluster we use, unless it came
// from a node that is starting: that node may turn out not to be a member.
func (f *Found) withAnswer(url string, c api.Cluster) *Found {
	if f == nil || isStarting(&f.Cluster) && !isStarting(&c) {
		return &Found{URLs: []string{url}, Cluster: c}
	}
	if c.ClusterID == f.Cluster.ClusterID {
		f.URLs = append(f.URLs, url)
	}
	return f
}

// isStarting reports whether the node that sent c has no catalog yet.
func isStarting(c *api.Cluster) bool { return c.SlotMap.Version == 0 }

// Find asks the endpoints. If none responds quickly, it asks them again until ctx ends, together with the other
// known nodes of their cluster. If that fails too, the error says what is wrong with the endpoints.
func (f *Finder) Find(ctx context.Context) (*Found, error) {
	quick, cancel := context.WithTimeout(ctx, quickTimeout)
	defer cancel()
	found, err := f.probeAll(quick, members{})
	if errors.Is(err, client.ErrUnavailable) && ctx.Err() == nil {
		others := f.Cache.load(f.Endpoints)
		why := "no response from " + strings.Join(f.Endpoints, ", ")
		if outsider, ok := errors.AsType[*notMemberError](err); ok {
			others, why = f.membersOf(&outsider.cluster), outsider.Error()
		} else if bad, ok := errors.AsType[*tls.CertificateVerificationError](err); ok {
			why = "an endpoint's certificate was rejected: " + strings.TrimPrefix(bad.Err.Error(), "x509: ")
		}
		if found, err = f.probeAll(ctx, others); err == nil && !slices.Contains(f.Endpoints, found.URLs[0]) {
			found.FallbackReason = why
			return found, nil
		}
	}
	if err == nil {
		f.Cache.save(f.Endpoints, f.membersOf(&found.Cluster))
	}
	return found, err
}

// probeAll probes the endpoints and others concurrently.
func (f *Finder) probeAll(ctx context.Context, others members) (*Found, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	type answer struct {
		url     string
		cluster api.Cluster
		err     error
	}
	urls := slices.Compact(slices.Sorted(slices.Values(slices.Concat(f.Endpoints, others.URLs))))
	answers := make(chan answer, len(urls))
	for _, url := range urls {
		go func() {
			a := answer{url: url, err: errOtherCluster}
			if slices.Contains(f.Endpoints, url) || f.belongsTo(ctx, url, others.ClusterID) {
				a.cluster, a.err = f.probe(ctx, url)
			}
			answers <- a
		}()
	}

	var found *Found
	errs := make([]error, len(f.Endpoints))
	for range urls {
		a := <-answers
		endpoint := slices.Index(f.Endpoints, a.url)
		switch {
		case a.err != nil && endpoint >= 0:
			errs[endpoint] = a.err
		case a.err != nil:
		case found != nil && endpoint >= 0 && f.endpointDisagrees(found, &a.cluster):
			return nil, fmt.Errorf("%s and %s belong to different clusters, which don't share their counts; "+
				"correct --endpoints, or stop the nodes that are in the wrong cluster", found.URLs[0], a.url)
		case isStarting(&a.cluster):
			found = found.withAnswer(a.url, a.cluster)
			time.AfterFunc(quickTimeout, cancel) // wait longer, because we would rather use a member
		default:
			found = found.withAnswer(a.url, a.cluster)
			time.AfterFunc(stragglerWait, cancel)
		}
	}
	if found != nil {
		return found, nil
	}
	for _, err := range errs {
		if err != nil && !errors.Is(err, context.DeadlineExceeded) {
			return nil, err // a token or certificate problem; other nodes would probably fail the same way
		}
	}
	return nil, errors.Join(errs...)
}

// endpointDisagrees reports whether found came from one of the endpoints, and c describes a different cluster.
func (f *Finder) endpointDisagrees(found *Found, c *api.Cluster) bool {
	bothMembers := !isStarting(&found.Cluster) && !isStarting(c)
	return bothMembers && slices.Contains(f.Endpoints, found.URLs[0]) && c.ClusterID != found.Cluster.ClusterID
}

var errOtherCluster = errors.New("no node from this cluster responds at this address")

// belongsTo reports whether a node of this cluster responds at url. It sends no access token, because a
// remembered address may belong to another cluster or program by now.
func (f *Finder) belongsTo(ctx context.Context, url, clusterID string) bool {
	c, err := f.NewClient([]string{url}, client.WithToken(""))
	if err != nil {
		return false
	}
	defer c.Close()
	v, err := retryIfSlow(ctx, c.Version)
	return err == nil && v.ClusterID == clusterID
}

// probe asks one node about its cluster.
func (f *Finder) probe(ctx context.Context, url string) (api.Cluster, error) {
	c, err := f.NewClient([]string{url})
	if err != nil {
		return api.Cluster{}, err
	}
	defer c.Close()
	cluster, err := retryIfSlow(ctx, c.Cluster)
	if cluster.Removed || health.AwaitsApproval(&cluster, cluster.NodeID) {
		return cluster, &notMemberError{cluster}
	}
	return cluster, err
}

// retryIfSlow waits for a slow node until ctx ends, but gives up early on one that refuses connections.
func retryIfSlow[T any](ctx context.Context, ask func(context.Context) (T, error)) (T, error) {
	quick, cancel := context.WithTimeout(ctx, quickTimeout)
	defer cancel()
	answer, err := ask(quick)
	if errors.Is(err, context.DeadlineExceeded) && !errors.Is(err, syscall.ECONNREFUSED) && ctx.Err() == nil {
		return ask(ctx)
	}
	return answer, err
}

func (f *Finder) membersOf(c *api.Cluster) members {
	return members{ClusterID: c.ClusterID, URLs: NodeURLs(c, f.Endpoints)}
}

// NodeURLs returns the base URLs of all nodes. Like the client, it uses https for all of them if any
// endpoint does.
func NodeURLs(c *api.Cluster, endpoints []string) (urls []string) {
	https := slices.ContainsFunc(endpoints, func(e string) bool { return strings.HasPrefix(e, "https://") })
	for _, n := range c.Nodes {
		if rest, plain := strings.CutPrefix(n.HTTP, "http://"); plain && https {
			n.HTTP = "https://" + rest
		}
		urls = append(urls, n.HTTP)
	}
	return urls
}

// notMemberError means that a node responds, but is not a member of its cluster.
type notMemberError struct{ cluster api.Cluster }

func (e *notMemberError) Error() string {
	if !e.cluster.Removed && health.MayBeOrphaned(&e.cluster) {
		return e.cluster.NodeID + " is waiting to join the cluster, but finds no member that has the data. " +
			"Check that those are running. " + health.AdviseOnLoss(e.cluster.DamagedFiles)
	}
	if !e.cluster.Removed {
		return e.cluster.NodeID + " is waiting to join the cluster ('rlstore status' shows the next step)"
	}
	return e.cluster.NodeID + " was removed from the cluster and should be stopped"
}

func (e *notMemberError) Unwrap() error { return client.ErrUnavailable }
