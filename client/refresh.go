package client

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"maps"
	"math"
	"net/http"
	"slices"
	"time"

	"github.com/rlstore/rlstore/api"
)

// refreshTimeout is how long a refresh waits for one node before it asks the next.
const refreshTimeout = time.Second

// refresh is a request for the state of the cluster. Everyone who needs it waits for the same one.
type refresh struct {
	done chan struct{}
	err  error // valid after done
}

// refresh gets the state of the cluster from a node.
func (d *directory) refresh(ctx context.Context) error {
	r := d.startRefresh()
	if r == nil {
		return errClientClosed
	}
	select {
	case <-r.done:
		return r.err
	case <-ctx.Done():
		return ctx.Err()
	}
}

// startRefresh returns the running refresh, or starts one. It returns nil if the client is closed.
func (d *directory) startRefresh() *refresh {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.refreshing != nil || d.closed {
		return d.refreshing
	}
	r := &refresh{done: make(chan struct{})}
	d.refreshing = r
	d.c.running.Go(func() {
		r.err = d.askNodes(d.c.ctx)
		d.mu.Lock()
		d.refreshing, d.lastErr = nil, r.err
		d.mu.Unlock()
		close(r.done)
	})
	return r
}

// askNodes asks the nodes in turn for the state of the cluster, until one answers.
func (d *directory) askNodes(ctx context.Context) error {
	var last error
	var noResponse *noResponseError
	var unreachable []string
	for _, e := range d.all() {
		var cluster api.Cluster
		attempt, cancel := context.WithTimeout(ctx, refreshTimeout)
		err := (&jsonRequest{method: http.MethodGet, path: "/v1/cluster", result: &cluster}).send(attempt, d.c, e)
		cancel()
		if err == nil {
			err = d.update(&cluster, e.String())
		}
		if err == nil || errors.Is(err, ErrUnauthorized) {
			return err
		}
		if ctx.Err() != nil {
			return ctx.Err()
		}
		if errors.As(err, &noResponse) {
			unreachable = append(unreachable, e.String())
		}
		// Keep the most useful error. A node's explanation beats a connection error, and a permanent
		// error concerns only this node.
		p, isProblem := errors.AsType[*api.Problem](last)
		explained := isProblem && p.Retryable
		if last == nil || !explained && !isPermanent(err) {
			last = err
		}
	}
	if errors.As(last, &noResponse) {
		noResponse.nodes = unreachable
	}
	return last
}

// update applies the state of the cluster as one node sees it. It ignores older terms, because that node may
// lag behind.
func (d *directory) update(cluster *api.Cluster, from string) error {
	if cluster.NodeID == "" {
		return newError(ErrInvalidRequest, &notANodeError{from, errors.New("the response has no node id")}, nil)
	}
	if cluster.SlotMap.Version == 0 {
		return api.NewProblem(api.NoLeader, "%s is not in a cluster yet; 'rlstore status' says why", cluster.NodeID)
	}
	table, err := cluster.SlotMap.Table()
	if err != nil {
		return err
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.closed {
		return errClientClosed
	}
	reachable, unreachable := d.updateNodes(cluster)
	r := &routes{
		policies: &d.c.policies, clusterID: cluster.ClusterID, unreachable: unreachable,
		bySlot: new([api.Slots]*sender), leaders: map[uint32]leader{},
	}
	for slot, shard := range table {
		if d.senders[shard] == nil {
			d.senders[shard] = newSender(d.c, shard)
		}
		r.bySlot[slot] = d.senders[shard]
	}
	if old := d.routes.Load(); old != nil && old.clusterID == r.clusterID {
		maps.Copy(r.leaders, old.leaders)
	} else {
		d.c.policies.clear() // a restored cluster may have lower terms and revisions
	}
	for _, s := range cluster.Shards {
		old := r.leaders[s.ID]
		if s.Term < old.term {
			continue
		}
		l := leader{term: s.Term}
		if s.Leader != nil {
			l.node = reachable[*s.Leader]
		}
		if l.node != old.node {
			d.c.logger.LogAttrs(context.Background(), slog.LevelDebug, "rlstore: a shard has a new leader",
				slog.Uint64("shard", uint64(s.ID)), slog.Uint64("term", s.Term), slog.Bool("known", l.node != nil))
		}
		r.leaders[s.ID] = l
	}
	d.routes.Store(r)
	return nil
}

// updateNodes replaces the known nodes with the seeds and the cluster's members. It returns the reachable
// members by id, and the base URLs of the others. d.mu is held.
func (d *directory) updateNodes(cluster *api.Cluster) (reachable map[string]*endpoint, unreachable []string) {
	nodes, reachable := slices.Clone(d.seeds), map[string]*endpoint{}
	for _, n := range cluster.Nodes {
		e, err := d.advertisedNode(n.HTTP)
		if err != nil {
			continue
		}
		if !slices.Contains(nodes, e) {
			nodes = append(nodes, e)
		}
		if n.Reachable || n.ID == cluster.NodeID {
			reachable[n.ID] = e
		} else {
			unreachable = append(unreachable, e.String())
		}
	}
	d.nodes = nodes
	return reachable, unreachable
}

// awaitRoutes returns the routes. If no node has answered yet, it waits until one does, ctx ends, or the
// timeout passes. 0 means no timeout.
func (d *directory) awaitRoutes(ctx context.Context, timeout time.Duration) (*routes, error) {
	if err := d.c.checkOpen(ctx); err != nil {
		return nil, err
	}
	if r := d.routes.Load(); r != nil {
		return r, nil
	}
	if d.breaker.IsOpen() {
		return nil, newError(ErrUnavailable, underlyingError(d.refreshError()), errNoNode)
	}
	start := time.Now()
	ctx, cancel := d.c.untilClosed(context.WithTimeout(ctx, cmp.Or(timeout, math.MaxInt64)))
	defer cancel()
	if err := d.connect(ctx); ctx.Err() == nil {
		return d.routes.Load(), err
	}
	d.breaker.RecordFailure(start, d.refreshError())
	return nil, newError(ErrUnavailable, underlyingError(d.refreshError()), d.c.stopReason(ctx))
}

// connect refreshes until the routes are known, a retry can't help at any node, or ctx ends.
func (d *directory) connect(ctx context.Context) error {
	var wait backoff
	for {
		err := d.refresh(ctx)
		if err == nil || isPermanent(err) || sleep(ctx, wait.next(0)) != nil {
			return err
		}
	}
}

// probe waits until a node answers, even with an error.
func (d *directory) probe() error {
	d.connect(d.c.ctx)
	return d.c.ctx.Err()
}

// refreshError returns the error of the last refresh.
func (d *directory) refreshError() error {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.lastErr
}
