package client

import (
	"context"
	"fmt"
	"net/http"
	"slices"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client/internal/transport"
)

// Transfer transfers the leadership of a shard to the node whose ID is to, or to the least loaded node if to is empty.
// Shard 0 is the catalog. Transfer returns the new leader's ID once that node is ready.
func (c *Client) Transfer(ctx context.Context, shard uint32, to string) (leader string, err error) {
	req := newJSONRequest(http.MethodPost, fmt.Sprintf("/v1/cluster/shards/%d/transfer", shard))
	req.JSON, req.timeout = api.TransferRequest{To: to}, slowAttemptTimeout
	answer, err := sendAndDecode[api.TransferResponse](ctx, c, req)
	return answer.Leader, err
}

// Drain transfers the leadership of all shards away from a node. The node keeps serving requests, but until it
// restarts, it leads a shard only if no other node can. Drain returns that node's view of the cluster afterwards.
func (c *Client) Drain(ctx context.Context, id string) (api.Cluster, error) {
	before, err := c.Cluster(ctx)
	if err != nil {
		return before, err
	}
	at := slices.IndexFunc(before.Nodes, func(n api.ClusterNode) bool { return n.ID == id })
	if at < 0 {
		return before, errorFromProblem(api.NewProblem(api.NotFound, "there is no node %.64q in this cluster", id))
	}
	node, err := c.dir.Member(before.Nodes[at].HTTP)
	if err == nil {
		err = node.TokenErr
	}
	if err != nil {
		return before, newError(ErrInvalidRequest, err, nil)
	}
	ctx, cancel := c.withTimeout(ctx)
	defer cancel()
	var after api.Cluster
	drain := &transport.Request{Method: http.MethodPost, Path: "/v1/node/drain", Result: &after}
	err = errorFromAttempt(node.Do(ctx, drain))
	return after, err
}

// AddMember adds a running node to the cluster, and returns the updated cluster. The new node becomes a voter once it
// has caught up.
func (c *Client) AddMember(ctx context.Context, m api.MemberRequest) (api.Cluster, error) {
	req := newJSONRequest(http.MethodPost, "/v1/cluster/members")
	req.JSON, req.timeout, req.err = m, slowAttemptTimeout, toClientError(m.Check())
	return sendAndDecode[api.Cluster](ctx, c, req)
}

// RemoveMember removes a node from the cluster permanently. It returns the remaining cluster.
//
// If a replication factor is set, the node's replicas are first moved to other nodes. The removal continues even if the
// call times out, and [api.ClusterNode.Leaving] is true until it completes.
func (c *Client) RemoveMember(ctx context.Context, id string) (api.Cluster, error) {
	req := newJSONRequest(http.MethodDelete, "/v1/cluster/members/"+escapeDots(id))
	req.timeout, req.err = slowAttemptTimeout, toClientError(api.CheckNodeID(id))
	return sendAndDecode[api.Cluster](ctx, c, req)
}

// ReplaceMember replaces a node that has lost its data with a new node, which must be running with the same id and an
// empty data directory. It returns the cluster.
func (c *Client) ReplaceMember(ctx context.Context, id string) (api.Cluster, error) {
	req := newJSONRequest(http.MethodPost, "/v1/cluster/members/"+escapeDots(id)+"/replace")
	req.timeout, req.err = slowAttemptTimeout, toClientError(api.CheckNodeID(id))
	return sendAndDecode[api.Cluster](ctx, c, req)
}

// FinalizeUpgrade switches the cluster to the newest data format that all nodes support, and returns the updated
// cluster. Call it after you have upgraded every node and no longer need to roll back: versions of rlstore that don't
// support the format can't run in the cluster afterwards.
func (c *Client) FinalizeUpgrade(ctx context.Context) (api.Cluster, error) {
	req := newJSONRequest(http.MethodPost, "/v1/cluster/finalize-upgrade")
	req.timeout = slowAttemptTimeout
	return sendAndDecode[api.Cluster](ctx, c, req)
}

// CancelWork cancels the pending work that r.Work selects: splits that have not started, a restore that has not
// replaced any data yet, or node removals that are still moving replicas. The response reports whether there was
// anything to cancel. It is safe to repeat.
func (c *Client) CancelWork(ctx context.Context, r api.CancelRequest) (api.CancelResponse, error) {
	req := newJSONRequest(http.MethodPost, "/v1/cluster/cancel")
	req.JSON, req.err = r, toClientError(r.Check())
	return sendAndDecode[api.CancelResponse](ctx, c, req)
}

// Split adds shards to a running cluster, for example to spread the load of an overloaded shard. It waits a few seconds
// for the new shards. If the response still has PendingSplits, the split continues in the background, and
// [Client.Cluster] reports its progress. Split is safe to repeat.
//
// If a response is lost, Split doesn't resend the request, because someone may have canceled the split in the meantime.
// It only checks whether the cluster has the split, and returns [ErrOutcomeUnknown] if it doesn't.
func (c *Client) Split(ctx context.Context, r api.SplitRequest) (api.SplitResponse, error) {
	req := newJSONRequest(http.MethodPost, "/v1/cluster/split")
	req.JSON, req.timeout, req.err = r, slowAttemptTimeout, toClientError(r.Check())
	if r.Force {
		Force()(req)
	}
	dryRun := r
	dryRun.DryRun = true
	req.onceMaybeApplied = dryRun
	res, err := sendAndDecode[api.SplitResponse](ctx, c, req)
	if err == nil && !r.DryRun && req.maybeApplied && res.NewShards > 0 {
		return api.SplitResponse{}, toClientError(api.NewProblem(api.OutcomeUnknown,
			"the response to the split was lost, and the cluster has no such split: it never arrived, or was canceled; "+
				"if you still want it, repeat it"))
	}
	return res, err
}
