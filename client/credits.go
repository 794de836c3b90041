package client

import (
	"cmp"
	"context"
	"net/http"
	"net/url"
	"slices"

	"github.com/rlstore/rlstore/api"
)

// AddCredits grants prepaid tokens to a key, for example after a payment, and returns the grant and the key's new
// balance. It is safe to repeat, because each grant ID is applied to a key only once. It requires the write role.
func (c *Client) AddCredits(ctx context.Context, grant api.CreditRequest) (api.CreditResponse, error) {
	req := newJSONRequest(http.MethodPost, "/v1/credits")
	req.JSON = grant // JSON would change invalid UTF-8, so the server can't check that
	req.err = toClientError(cmp.Or(api.CheckKey(grant.Key), api.CheckGrantID(grant.ID), api.CheckNote("reason", grant.Reason)))
	return sendAndDecode[api.CreditResponse](ctx, c, req)
}

// VoidCredits cancels the unspent part of the grant with the given ID, for example after a chargeback, and returns the
// grant and the key's new balance. It is safe to repeat and requires the write role.
func (c *Client) VoidCredits(ctx context.Context, policy, key, id string) (api.CreditResponse, error) {
	req := newJSONRequest(http.MethodPost, "/v1/credits/void")
	req.JSON = api.VoidRequest{Policy: policy, Key: key, ID: id}
	req.err = toClientError(cmp.Or(api.CheckKey(key), api.CheckGrantID(id)))
	return sendAndDecode[api.CreditResponse](ctx, c, req)
}

// Credits returns a key's credit balance and grants. The result reflects every operation that the cluster confirmed
// before the call.
func (c *Client) Credits(ctx context.Context, policy, key string) (api.CreditList, error) {
	req := newJSONRequest(http.MethodGet, "/v1/credits")
	req.Query, req.err = url.Values{"policy": {policy}, "key": {key}}, toClientError(api.CheckKey(key))
	return sendAndDecode[api.CreditList](ctx, c, req)
}

// AllCredits is like [Client.Credits] for all keys of a policy, sorted by key. It requires the read role. Like
// [Client.Usage], it can take longer than the client's timeout.
func (c *Client) AllCredits(ctx context.Context, policy string) (api.CreditList, error) {
	list, err := downloadJSON[api.CreditList](ctx, c, "/v1/credits", url.Values{"policy": {policy}})
	slices.SortStableFunc(list.Grants, func(a, b api.Grant) int { return cmp.Compare(a.Key, b.Key) })
	return list, err
}
