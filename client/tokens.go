package client

import (
	"context"
	"net/http"

	"github.com/rlstore/rlstore/api"
)

// Tokens returns all access tokens, sorted by name, without their secrets.
func (c *Client) Tokens(ctx context.Context) ([]api.Token, error) {
	list, err := getAndDecode[api.TokenList](ctx, c, "/v1/tokens")
	return list.Tokens, err
}

// CreateToken creates an access token and returns it with its secret. Save the secret, because it can't be retrieved
// later. After [ErrOutcomeUnknown], revoke the token before you create it again.
func (c *Client) CreateToken(ctx context.Context, t api.NewToken) (api.CreatedToken, error) {
	req := newJSONRequest(http.MethodPost, "/v1/tokens")
	req.JSON, req.err = t, toClientError(t.Check())
	return sendAndDecode[api.CreatedToken](ctx, c, req)
}

// RevokeToken revokes the access token with the given name. Requests that use it then fail with [ErrUnauthorized].
func (c *Client) RevokeToken(ctx context.Context, name string) error {
	req := newJSONRequest(http.MethodDelete, "/v1/tokens/"+escapeDots(name))
	req.err = toClientError(api.CheckTokenName(name))
	return c.sendWithRetries(ctx, req)
}

// Auth reports whether requests need a token, and which callers a node has rejected or would reject.
func (c *Client) Auth(ctx context.Context) (api.Auth, error) {
	return getAndDecode[api.Auth](ctx, c, "/v1/auth")
}

// SetAuth sets whether requests need an access token, and returns the new state. Before you enable it, call
// [Client.Auth] to see which callers would be rejected.
func (c *Client) SetAuth(ctx context.Context, enabled bool) (api.Auth, error) {
	req := newJSONRequest(http.MethodPut, "/v1/auth")
	req.JSON = map[string]bool{"enabled": enabled}
	return sendAndDecode[api.Auth](ctx, c, req)
}
