package client

import (
	"context"
	"net/http"

	"github.com/rlstore/rlstore/api"
)

// CreatePolicy is like [Client.PutPolicy], but fails with [ErrRevisionConflict] if the policy exists.
func (c *Client) CreatePolicy(ctx context.Context, p api.Policy, opts ...PolicyOption) (api.Policy, error) {
	p.Revision = 0 // set by the server
	req := policyRequest(http.MethodPut, p.Name, "", opts...)
	req.Header.Set("If-None-Match", "*")
	req.policyPath = "" // or retryOnConflict would replace the condition
	req.JSON = p
	return sendAndDecode[api.Policy](ctx, c, req)
}
