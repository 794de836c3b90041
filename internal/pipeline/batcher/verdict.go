package batcher

import (
	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/wire"
)

// Verdict is what a shard's reply to a numbered batch or probe says about all attempts with that number.
type Verdict int

const (
	NoRoom       Verdict = iota // unknown: the shard may have left the number unused, so a delayed attempt can be applied
	Stale                       // unknown for good: the shard no longer tracks the number
	NoEffect                    // the number is used up, and all operations failed
	Replayed                    // the results are those of an earlier attempt
	Unclassified                // the results are new, which a probe can't cause, or unreadable
)

// VerdictOf interprets a reply, without consuming it.
func VerdictOf(reply wire.Reply) Verdict {
	code := commonError(reply)
	switch {
	case code == api.TooManyRequests && !reply.Replayed:
		return NoRoom
	case code == api.SessionStale && !reply.Replayed:
		return Stale
	case code != "":
		return NoEffect
	case reply.Replayed:
		return Replayed
	}
	return Unclassified
}

// commonError returns the code of the first result if all results are errors, or else "".
func commonError(reply wire.Reply) (first api.Code) {
	var res wire.Result
	for i := range reply.N {
		if _, err := reply.Next(&res); err != nil || res.Status != wire.StatusError {
			return ""
		}
		if i == 0 {
			first = res.Code
		}
	}
	return first
}
