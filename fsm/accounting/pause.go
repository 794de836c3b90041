package accounting

import (
	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/bucket"
	"github.com/rlstore/rlstore/fsm/ledger"
)

// During a pause, a key's takes, reservations and permits are denied, but a take that may wait gets a turn after it.
//
//   - It charges nothing, and the limits refill as usual. Turns from before it stay.
//   - Its denials start no block, and send no warning.
//   - A later pause can only lengthen it. A reset or an unblock ends it.

// Pause pauses op's key, unless it has a longer pause already.
func (bk *Accounts) Pause(op *bucket.Op) *api.Problem {
	s, k, now := op.Set, KeyOf(op.Set, op.Key), bk.store.Timestamp
	length, remaining := uint64(op.PauseMS)*bucket.Millisecond, bk.ledger.PausedFor(k, now)
	switch {
	case s.FromMemory:
		return bucket.Invalidf("policy %q is not in strict mode, so callers that decide from memory wouldn't notice a pause; "+
			"set its mode to strict", s.Policy)
	case remaining == 0 && !bk.store.HasMemory(s, ledger.RecordBytes(op.Key)):
		return api.NewProblem(api.Conflict, "the key was not paused, because policy %q has used up its share of the bucket memory; "+
			"raise it with 'rlstore cluster set bucket-memory'", s.Policy)
	case length > remaining:
		bk.ledger.SetPause(k, now+length)
	}
	return nil
}

// PausedFor returns how many nanoseconds op must wait for the pause of its key. s is the set of its bucket.
func (bk *Accounts) PausedFor(op *bucket.Op, s *bucket.Set) uint64 {
	if !bk.ledger.HasPauses() || s.Off || !op.Kind.AsksForTokens() {
		return 0
	}
	return bk.ledger.PausedFor(KeyOf(s, op.Key), bk.store.Timestamp)
}

// EndPause ends the pause of op's key.
func (bk *Accounts) EndPause(op *bucket.Op) { bk.ledger.EndPause(KeyOf(op.Set, op.Key)) }
