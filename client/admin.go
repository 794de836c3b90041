package client

import (
	"context"
	"errors"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/settings"
)

// Cluster returns the nodes, shards, leaders and slot map of the cluster, as seen by one node.
func (c *Client) Cluster(ctx context.Context) (api.Cluster, error) {
	return getAndDecode[api.Cluster](ctx, c, "/v1/cluster")
}

// Version returns the version of a node.
func (c *Client) Version(ctx context.Context) (api.Version, error) {
	return getAndDecode[api.Version](ctx, c, "/v1/version")
}

// Top returns the n busiest keys and the n busiest callers, sorted by [api.TopDenied] or
// [api.TopTaken].
func (c *Client) Top(ctx context.Context, by string, n int) (api.Top, error) {
	req := newJSONRequest(http.MethodGet, "/v1/top")
	req.Query.Set("by", by)
	req.Query.Set("n", strconv.Itoa(n))
	return sendAndDecode[api.Top](ctx, c, req)
}

// PolicyTop is like [Client.Top], but ranks the keys of one policy and its anonymous part. It returns no callers.
func (c *Client) PolicyTop(ctx context.Context, policy, by string, n int) (api.Top, error) {
	req := newJSONRequest(http.MethodGet, "/v1/top")
	req.Query = url.Values{"policy": {policy}, "by": {by}, "n": {strconv.Itoa(n)}}
	top, err := sendAndDecode[api.Top](ctx, c, req)
	isOther := func(k api.TopKey) bool { return k.Policy != policy && k.Policy != api.Anonymous(policy) }
	isRefused := errors.Is(err, ErrInvalidRequest) && strings.Contains(err.Error(), "unknown query parameter")
	if isRefused || slices.ContainsFunc(top.Keys, isOther) { // an older node, which can't filter
		top, err = c.Top(ctx, by, api.MaxTop)
		top.Keys = slices.DeleteFunc(top.Keys, isOther)
		top.Keys = top.Keys[:min(n, len(top.Keys))]
	}
	top.Callers = top.Callers[:0]
	return top, err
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
	if q.IncludeRule {
		req.Query.Set("include", "rule")
	}
	list, err := sendAndDecode[api.DenialList](ctx, c, req)
	if p, ok := errors.AsType[*api.Problem](err); ok && q.IncludeRule && p.Code == api.InvalidRequest {
		q.IncludeRule = false // nodes before 0.13.0 refuse the parameter
		return c.Denials(ctx, q)
	}
	return list, err
}

// Enforcement returns the cluster-wide enforcement.
func (c *Client) Enforcement(ctx context.Context) (api.Enforcement, error) {
	return getAndDecode[api.Enforcement](ctx, c, "/v1/cluster/enforcement")
}

// SetEnforcement sets the cluster-wide enforcement. [api.EnforcementShadow] and
// [api.EnforcementOff] relax all stricter policies; [api.EnforcementEnforce] leaves each
// policy as written. It ignores [IfMatch].
func (c *Client) SetEnforcement(ctx context.Context, value string, opts ...PolicyOption) (api.Enforcement, error) {
	req := newJSONRequest(http.MethodPut, "/v1/cluster/enforcement", opts...)
	req.JSON = api.Enforcement{Enforcement: value}
	req.Header.Del("If-Match")
	return sendAndDecode[api.Enforcement](ctx, c, req)
}

// Settings returns the settings of the cluster.
func (c *Client) Settings(ctx context.Context) (api.Settings, error) {
	return getAndDecode[api.Settings](ctx, c, "/v1/cluster/settings")
}

// SetSettings changes the settings that are not zero, and returns all of them. Nodes apply them within seconds.
// After a new replication factor, [api.Cluster.Moving] says whether replicas are still on their way.
func (c *Client) SetSettings(ctx context.Context, s api.Settings) (api.Settings, error) {
	req := newJSONRequest(http.MethodPut, "/v1/cluster/settings")
	req.JSON, req.err = settings.Change(s), toClientError(s.Check())
	return sendAndDecode[api.Settings](ctx, c, req)
}
