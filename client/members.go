package client

import (
	"context"
	"fmt"
	"net/http"
	"slices"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client/internal/transport"
)

// Transfer moves the leadership of a shard to the given node. If to is empty, it picks the least loaded node.
// Shard 0 is the catalog. Transfer returns the new leader once that node is ready.
func (c *Client) Transfer(ctx context.Context, shard uint32, to string) (leader string, err error) {
	req := newJSONRequest(http.MethodPost, fmt.Sprintf("/v1/cluster/shards/%d/transfer", shard))
	req.JSON, req.timeout = api.TransferRequest{To: to}, slowAttemptTimeout
	answer, err := sendAndDecode[api.TransferResponse](ctx, c, req)
	return answer.Leader, err
}

// Drain makes a node hand over every shard that it leads. Until it is restarted, the node leads only if no other
// node can, but it keeps serving requests. Drain returns the cluster as that node then sees it.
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

// AddMember adds a running node to the cluster. It returns the cluster with the new node, which
// gets a vote once it has caught up.
func (c *Client) AddMember(ctx context.Context, m api.MemberRequest) (api.Cluster, error) {
	req := newJSONRequest(http.MethodPost, "/v1/cluster/members")
	req.JSON, req.timeout, req.err = m, slowAttemptTimeout, toClientError(m.Check())
	return sendAndDecode[api.Cluster](ctx, c, req)
}

// RemoveMember removes a node from the cluster permanently. It returns the remaining cluster.
//
// With a replication factor, the node's shards move away first. If the call times out meanwhile, the cluster carries on,
// and [api.ClusterNode.Leaving] is true until the node is gone.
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

// FinalizeUpgrade switches the cluster to the newest format that all nodes support. Versions of rlstore that
// don't support it can't run in the cluster afterwards. It returns the cluster.
func (c *Client) FinalizeUpgrade(ctx context.Context) (api.Cluster, error) {
	req := newJSONRequest(http.MethodPost, "/v1/cluster/finalize-upgrade")
	req.timeout = slowAttemptTimeout
	return sendAndDecode[api.Cluster](ctx, c, req)
}

// CancelWork drops the splits that have not begun, the restore that has not replaced anything yet, or the removals of
// nodes whose shards are still moving away. It is safe to repeat.
func (c *Client) CancelWork(ctx context.Context, r api.CancelRequest) (api.CancelResponse, error) {
	req := newJSONRequest(http.MethodPost, "/v1/cluster/cancel")
	req.JSON, req.err = r, toClientError(r.Check())
	return sendAndDecode[api.CancelResponse](ctx, c, req)
}

// Split adds shards to the cluster while it serves. It is safe to repeat. It waits for the new shards for a few seconds.
// If the response still has PendingSplits, the cluster carries on, and [Client.Cluster] shows its progress.
//
// If a response is lost, Split only checks whether the cluster has the split, because someone may have canceled it
// meanwhile. If not, the error is [ErrOutcomeUnknown].
func (c *Client) Split(ctx context.Context, r api.SplitRequest) (api.SplitResponse, error) {
	req := newJSONRequest(http.MethodPost, "/v1/cluster/split")
	req.JSON, req.timeout, req.err = r, slowAttemptTimeout, toClientError(r.Check())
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
