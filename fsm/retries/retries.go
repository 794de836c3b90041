// Package retries remembers a shard's answers, so that a retry gets the same one and is not applied again.
//
//   - [IDs] stores the result of one operation, by its request id.
//   - [Sessions] stores the reply to a numbered batch, until the client acknowledges it.
//   - divide.go says which of them each side of a fork keeps, and closed.go how it remembers many sessions without replies.
//   - memory.go says how much memory a shard has for them.
//
// Without its saved answer, a retry could be charged twice, so no answer is removed before it expires. Instead, a
// caller's new answers are refused once that caller uses as much memory as is still free. Holds count against the same
// memory.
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

// Refusal says why an operation was not applied. The zero value means that it may be.
type Refusal struct {
	Code   api.Code
	Detail string
}

// OverQuota refuses a caller that has used up its share of the memory.
var OverQuota = Refusal{api.TooManyRequests, "your sessions, reservations, " +
	"permits and request ids have used up your share of this shard's memory; wait until some have expired"}

// expired reports whether an answer saved at stamp has outlived its window.
func expired(stamp, now, window uint64) bool { return now-stamp >= window }
