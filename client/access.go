package client

import (
	"context"
	"errors"
	"fmt"
	"net/http"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client/internal/transport"
	"github.com/rlstore/rlstore/internal/pipeline/adapter"
	"github.com/rlstore/rlstore/internal/pipeline/batcher"
	"github.com/rlstore/rlstore/internal/util/connerr"
)

// accessChecker implements [adapter.AccessChecker].
type accessChecker struct{ c *Client }

// CheckAccess sends an empty batch. A node checks the token and its role before it finds that invalid.
// So this needs no policy and no leader, writes no log entry, and counts as no failed operation.
func (a accessChecker) CheckAccess(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, 2*transport.AttemptTimeout) // enough to get past an unresponsive node
	defer cancel()
	req := newJSONRequest(http.MethodPost, "/v1/take/batch")
	req.JSON, req.ReadOnly = struct{}{}, true
	err := a.c.sendWithRetries(ctx, req)
	if p, ok := errors.AsType[*api.Problem](err); ok && batcher.IsAuthError(p) {
		return fmt.Errorf("%w: its access token was rejected: %s. Give it a valid token with the take role",
			adapter.ErrRefused, p.Detail)
	} else if ok && p.Code == api.InvalidRequest {
		return nil
	}
	if rejected, ok := errors.AsType[*connerr.TLSError](err); ok {
		return fmt.Errorf("%w: %w", adapter.ErrRefused, rejected)
	}
	return err
}
