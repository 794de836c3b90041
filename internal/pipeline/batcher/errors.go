package batcher

import (
	"errors"

	"github.com/rlstore/rlstore/api"
)

// isRejection reports whether err says that an attempt was not applied.
func isRejection(err error) bool {
	p, ok := errors.AsType[*api.Problem](err)
	return ok && p.Outcome == api.NotApplied
}

// isPermanentRejection reports whether err is a rejection that the same batch would get again.
func isPermanentRejection(err error) bool { return isRejection(err) && !api.AsProblem(err).Retryable }

// worseError returns the more serious of two errors in one batch. An unknown outcome beats a permanent
// rejection, which beats a temporary one.
func worseError(a error, b *api.Problem) error {
	if a == nil || isRejection(a) && (!isRejection(b) || isPermanentRejection(b)) {
		return b
	}
	return a
}

// IsAuthError reports whether a node has rejected the token, or the token doesn't allow the request.
func IsAuthError(err error) bool {
	p, ok := errors.AsType[*api.Problem](err)
	return ok && (p.Code == api.Unauthorized || p.Code == api.Forbidden)
}

// needsNewBatch reports whether a permanent rejection concerns only the batch. Its items may then succeed in a new one.
func needsNewBatch(b *batch, p *api.Problem) bool {
	return p.Code == api.SessionStale || p.Code == api.CrossShard && !b.atomic // CrossShard: the routes were outdated
}
