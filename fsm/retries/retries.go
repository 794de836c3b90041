// Package retries saves a shard's responses, so that a retry receives the original response instead of being applied
// again.
//
//   - [IDs] stores the result of one operation, keyed by its request ID.
//   - [Sessions] stores the reply to a numbered batch, until the client acknowledges it.
//   - divide.go decides which of them each side of a fork keeps, and closed.go tracks large numbers of sessions that
//     have no saved replies.
//   - memory.go determines how much memory a shard has for them.
//
// A retry could be charged twice if its saved response were missing, so responses are never evicted before they expire.
// Instead, once a caller uses as much memory as remains free, its operations that need a new saved response are
// rejected. Holds count against the same memory.
//
// The package follows the rules of package fsm: it is deterministic, and its constants and messages are part of the
// format.
package retries

import "github.com/rlstore/rlstore/api"

// Replicas must agree, so memory is estimated from the contents of each answer.
const (
	sessionBytes = 256 // without its answers
	replyBytes   = 48  // without the reply
	spanBytes    = 16
	idBytes      = 128 // without the id
)

// Rejection says why an operation was not applied. The zero value means that it may be.
type Rejection struct {
	Code   api.Code
	Detail string
}

// OverShare rejects a caller that has used up its share of the memory.
var OverShare = Rejection{api.TooManyRequests, "your sessions, reservations, " +
	"permits and request ids have used up your share of this shard's memory; wait until some have expired"}

// expired reports whether an answer saved at timestamp has outlived its window.
func expired(timestamp, now, window uint64) bool { return now-timestamp >= window }
