package client

import (
	"cmp"
	"context"
	"net/http"
	"net/url"
	"slices"

	"github.com/rlstore/rlstore/api"
)

// AddCredits gives a key prepaid tokens. It is safe to repeat: a key gets each ID only once. It needs the role write.
func (c *Client) AddCredits(ctx context.Context, grant api.CreditRequest) (api.CreditResponse, error) {
	req := newJSONRequest(http.MethodPost, "/v1/credits")
	req.JSON = grant // JSON would change invalid UTF-8, so the server can't check that
	req.err = toClientError(cmp.Or(api.CheckKey(grant.Key), api.CheckGrantID(grant.ID), api.CheckNote("reason", grant.Reason)))
	return sendAndDecode[api.CreditResponse](ctx, c, req)
}

// VoidCredits removes what remains of a grant. It is safe to repeat, and needs the role write.
func (c *Client) VoidCredits(ctx context.Context, policy, key, id string) (api.CreditResponse, error) {
	req := newJSONRequest(http.MethodPost, "/v1/credits/void")
	req.JSON = api.VoidRequest{Policy: policy, Key: key, ID: id}
	req.err = toClientError(cmp.Or(api.CheckKey(key), api.CheckGrantID(id)))
	return sendAndDecode[api.CreditResponse](ctx, c, req)
}

// Credits returns a key's balance and grants, including everything that the store confirmed before the call.
func (c *Client) Credits(ctx context.Context, policy, key string) (api.CreditList, error) {
	req := newJSONRequest(http.MethodGet, "/v1/credits")
	req.Query, req.err = url.Values{"policy": {policy}, "key": {key}}, toClientError(api.CheckKey(key))
	return sendAndDecode[api.CreditList](ctx, c, req)
}

// AllCredits is like [Client.Credits] for all keys of a policy, sorted by key. It needs the role read. Like
// [Client.Usage], it can take longer than the client's timeout.
func (c *Client) AllCredits(ctx context.Context, policy string) (api.CreditList, error) {
	list, err := downloadJSON[api.CreditList](ctx, c, "/v1/credits", url.Values{"policy": {policy}})
	slices.SortStableFunc(list.Grants, func(a, b api.Grant) int { return cmp.Compare(a.Key, b.Key) })
	return list, err
}
