package directory

import (
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client/internal/transport"
	"github.com/rlstore/rlstore/internal/wire"
)

// This file routes batches if [Config.OnlyEndpoints] is set. Every node may then forward, so it does no harm
// if a load balancer puts another node behind an endpoint. It only costs a hop within the cluster.

var errNotAnEndpoint = errors.New("this call needs a node's own address; use a client without WithOnlyEndpoints")

// surveyInterval is how often a client in use asks each endpoint which node it is, and who leads. Nodes that
// forward never redirect, so nothing else reveals a new leader.
const surveyInterval = 10 * time.Second

// endpointFor returns the endpoint for a shard's next batch: the leader if possible. Otherwise, a shard stays
// with one endpoint, whose connections are then already open.
func (d *Directory) endpointFor(shard uint32) *transport.Node {
	d.surveyIfDue()
	if leader := d.routes.Load().leaders[shard].node; leader != nil && leader.Healthy() {
		return leader
	}
	for i := range d.seeds {
		if n := d.seeds[(d.firstSeed+int(shard)+i)%len(d.seeds)]; n.Healthy() {
			return n
		}
	}
	return d.seeds[rand.IntN(len(d.seeds))]
}

// surveyIfDue asks all endpoints for the state of the cluster, in the background.
func (d *Directory) surveyIfDue() {
	last := d.lastSurvey.Load()
	due := len(d.seeds) > 1 && (last == nil || time.Since(*last) >= surveyInterval)
	if !due || !d.lastSurvey.CompareAndSwap(last, new(time.Now())) {
		return
	}
	for _, seed := range d.seeds {
		d.cfg.Tasks.Go(func() {
			// An endpoint of another cluster must not make the client switch back and forth.
			start := time.Now()
			cluster, err := fetchCluster(d.cfg.Tasks.Context(), seed)
			if err == nil && cluster.ClusterID == d.routes.Load().clusterID {
				d.update(cluster, seed, time.Since(start))
			}
		})
	}
}

// updateEndpoints records which node has answered at an endpoint. It returns the endpoints by node ID. d.mu is held.
func (d *Directory) updateEndpoints(nodeID string, from *transport.Node) map[string]*transport.Node {
	d.seedIDs[slices.Index(d.seeds, from)] = nodeID
	byID := map[string]*transport.Node{}
	for i, id := range d.seedIDs {
		byID[id] = d.seeds[i]
	}
	return byID
}

// rateEndpoint makes the client prefer other endpoints if this one answers, but can't reach the shard. Its node may
// be partitioned or stopping, or it may be a proxy whose node is gone.
func rateEndpoint(ctx context.Context, endpoint *transport.Node, reply *wire.Reply, err error) {
	p, _ := errors.AsType[*api.Problem](err)
	if err == nil {
		var first wire.Result
		unread := *reply // the batcher reads the original
		if _, err := unread.Next(&first); err == nil && first.Status == wire.StatusError {
			p = first.Problem()
		} else if reply.Commit.Index != 0 {
			endpoint.MarkHealthy()
		}
	}
	if p != nil && ctx.Err() == nil &&
		(p.Outcome == api.Unknown || p.Code == api.NoLeader || p.Code == api.NotLeader || p.Code == api.Draining) {
		endpoint.MarkUnhealthy(p)
		if endpoint.IsOnly {
			endpoint.Reconnect()
		}
	}
}
