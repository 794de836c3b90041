package client

import (
	"context"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client/internal/transport"
)

// Cluster returns the nodes, shards, leaders and slot map of the cluster, as seen by one node.
func (c *Client) Cluster(ctx context.Context) (api.Cluster, error) {
	return getJSON[api.Cluster](ctx, c, "/v1/cluster")
}

// Version returns the version of a node.
func (c *Client) Version(ctx context.Context) (api.Version, error) {
	return getJSON[api.Version](ctx, c, "/v1/version")
}

// Top returns the n busiest keys and the n busiest callers, sorted by [api.TopDenied] or
// [api.TopTaken].
func (c *Client) Top(ctx context.Context, by string, n int) (api.Top, error) {
	req := newJSONRequest(http.MethodGet, "/v1/top")
	req.Query.Set("by", by)
	req.Query.Set("n", strconv.Itoa(n))
	return fetchJSON[api.Top](ctx, c, req)
}

// Denials searches the denials that all nodes have recorded.
func (c *Client) Denials(ctx context.Context, q api.DenialQuery) (api.DenialList, error) {
	req := newJSONRequest(http.MethodGet, "/v1/denials")
	req.timeout = slowAttemptTimeout
	req.Query = url.Values{
		"key": {q.Key}, "policy": {q.Policy},
		"since": {q.Since.Format(time.RFC3339Nano)}, "until": {q.Until.Format(time.RFC3339Nano)},
	}
	if q.Limit != 0 {
		req.Query.Set("limit", strconv.Itoa(q.Limit))
	}
	return fetchJSON[api.DenialList](ctx, c, req)
}

// slowAttemptTimeout limits one attempt at a slow request, such as a membership change. It exceeds the 5 s that a
// node may take, because starting over would take even longer.
const slowAttemptTimeout = 6 * time.Second

// Transfer moves the leadership of a shard to the given node. If to is empty, it picks the least loaded node.
// Shard 0 is the catalog. Transfer returns the new leader once that node is ready.
func (c *Client) Transfer(ctx context.Context, shard uint32, to string) (leader string, err error) {
	req := newJSONRequest(http.MethodPost, fmt.Sprintf("/v1/cluster/shards/%d/transfer", shard))
	req.JSON, req.timeout = api.TransferRequest{To: to}, slowAttemptTimeout
	answer, err := fetchJSON[api.TransferResponse](ctx, c, req)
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
		return before, problemError(api.NewProblem(api.NotFound, "there is no node %.64q in this cluster", id))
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
	err = requestError(node.Do(ctx, drain))
	return after, err
}

// AddMember adds a running node to the cluster. It returns the cluster with the new node, which
// gets a vote once it has caught up.
func (c *Client) AddMember(ctx context.Context, m api.MemberRequest) (api.Cluster, error) {
	req := newJSONRequest(http.MethodPost, "/v1/cluster/members")
	req.JSON, req.timeout, req.err = m, slowAttemptTimeout, validationError(m.Check())
	return fetchJSON[api.Cluster](ctx, c, req)
}

// RemoveMember removes a node from the cluster permanently. It returns the remaining cluster.
func (c *Client) RemoveMember(ctx context.Context, id string) (api.Cluster, error) {
	req := newJSONRequest(http.MethodDelete, "/v1/cluster/members/"+escapeDots(id))
	req.timeout, req.err = slowAttemptTimeout, validationError(api.CheckNodeID(id))
	return fetchJSON[api.Cluster](ctx, c, req)
}

// ReplaceMember replaces a node that has lost its data with a new node, which must be running with the same id and an
// empty data directory. It returns the cluster.
func (c *Client) ReplaceMember(ctx context.Context, id string) (api.Cluster, error) {
	req := newJSONRequest(http.MethodPost, "/v1/cluster/members/"+escapeDots(id)+"/replace")
	req.timeout, req.err = slowAttemptTimeout, validationError(api.CheckNodeID(id))
	return fetchJSON[api.Cluster](ctx, c, req)
}

// FinalizeUpgrade switches the cluster to the newest format that all nodes support. Versions of rlstore that
// don't support it can't run in the cluster afterwards. It returns the cluster.
func (c *Client) FinalizeUpgrade(ctx context.Context) (api.Cluster, error) {
	req := newJSONRequest(http.MethodPost, "/v1/cluster/finalize-upgrade")
	req.timeout = slowAttemptTimeout
	return fetchJSON[api.Cluster](ctx, c, req)
}

// Tokens returns all tokens, sorted by name, without their secrets.
func (c *Client) Tokens(ctx context.Context) ([]api.Token, error) {
	list, err := getJSON[api.TokenList](ctx, c, "/v1/tokens")
	return list.Tokens, err
}

// CreateToken creates a token. Its secret is returned only this once. After [ErrOutcomeUnknown], revoke the
// token before you create it again.
func (c *Client) CreateToken(ctx context.Context, t api.NewToken) (created api.CreatedToken, err error) {
	req := newJSONRequest(http.MethodPost, "/v1/tokens")
	req.JSON, req.Result, req.err = t, &created, validationError(t.Check())
	maybeApplied, err := c.doJSON(ctx, req)
	return created, errorAfterRetries(maybeApplied, err, ErrConflict)
}

// RevokeToken revokes a token. Requests with it then fail with [ErrUnauthorized].
func (c *Client) RevokeToken(ctx context.Context, name string) error {
	req := newJSONRequest(http.MethodDelete, "/v1/tokens/"+escapeDots(name))
	req.err = validationError(api.CheckTokenName(name))
	maybeApplied, err := c.doJSON(ctx, req)
	return errorAfterRetries(maybeApplied, err, ErrNotFound)
}

// Auth reports whether requests need a token, and which callers a node has rejected or would reject.
func (c *Client) Auth(ctx context.Context) (api.Auth, error) {
	return getJSON[api.Auth](ctx, c, "/v1/auth")
}

// SetAuth sets whether requests need a token.
func (c *Client) SetAuth(ctx context.Context, enabled bool) (api.Auth, error) {
	req := newJSONRequest(http.MethodPut, "/v1/auth")
	req.JSON = map[string]bool{"enabled": enabled}
	return fetchJSON[api.Auth](ctx, c, req)
}

// Enforcement returns the cluster-wide enforcement.
func (c *Client) Enforcement(ctx context.Context) (api.Enforcement, error) {
	return getJSON[api.Enforcement](ctx, c, "/v1/cluster/enforcement")
}

// SetEnforcement sets the cluster-wide enforcement. [api.EnforcementShadow] and
// [api.EnforcementOff] relax all stricter policies; [api.EnforcementEnforce] leaves each
// policy as written. It ignores [IfMatch].
func (c *Client) SetEnforcement(ctx context.Context, value string, opts ...PolicyOption) (api.Enforcement, error) {
	req := newJSONRequest(http.MethodPut, "/v1/cluster/enforcement", opts...)
	req.JSON = api.Enforcement{Enforcement: value}
	req.Header.Del("If-Match")
	return fetchJSON[api.Enforcement](ctx, c, req)
}

// Settings returns the settings of the cluster.
func (c *Client) Settings(ctx context.Context) (api.Settings, error) {
	return getJSON[api.Settings](ctx, c, "/v1/cluster/settings")
}

// SetSettings changes the settings of the cluster. Nodes apply them within seconds.
func (c *Client) SetSettings(ctx context.Context, s api.Settings) (api.Settings, error) {
	req := newJSONRequest(http.MethodPut, "/v1/cluster/settings")
	req.JSON, req.err = s, validationError(s.Check())
	return fetchJSON[api.Settings](ctx, c, req)
}

// escapeDots keeps the names "." and ".." from being cleaned out of a URL path.
func escapeDots(name string) string { return strings.ReplaceAll(name, ".", "%2E") }
