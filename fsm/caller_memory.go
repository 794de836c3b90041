package fsm

import (
	"github.com/rlstore/rlstore/api"
)

// A shard keeps live holds for its callers, and three kinds of saved answers for their retries:
//
//   - [requestIDStore] stores the result of one operation, by its request id.
//   - [settledHold] stores how a hold ended, by its id. It may have ended without an operation.
//   - [session] stores the reply to a whole batch, until the client acknowledges it.
//
// Without its saved answer, a retry could be charged twice, so no answer is removed before it expires. Instead, the
// shard rejects a caller's new holds and answers once that caller uses as much memory as is still free.

// Replicas must agree, so memory is estimated from the contents of each hold or answer. These numbers are part of
// the format.
const (
	sessionBytes   = 256 // without its answers
	replyBytes     = 48  // without the reply
	holdBytes      = 448 // without the key
	settledBytes   = 128
	requestIDBytes = 128 // without the id
)

// maxCallerMemory limits the memory for a shard's holds and saved answers. It is part of the format.
const maxCallerMemory = 256 << 20

var errOverQuota = opError{api.TooManyRequests, "your sessions, reservations, " +
	"permits and request ids have used up your share of this shard's memory; wait until some have expired"}

// expired reports whether an answer saved at stamp has outlived its window.
func expired(stamp, now, window uint64) bool { return now-stamp >= window }
