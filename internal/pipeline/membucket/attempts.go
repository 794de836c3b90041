package membucket

import (
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/rlstore/rlstore/internal/wire"
)

// A caller can hang up while its soft take is on the way to the cluster, and send it again with the same disposable id.
// The cluster would recognize that id, so the retry goes there. If a soft bucket must decide it after all, the earlier
// attempts join its doubt.

const (
	maxAttemptIDs   = 65_536      // per generation; further retries may count twice
	forgetAttemptIn = time.Minute // such a take is retried for at most 20 seconds
)

type attemptID struct {
	entryID
	requestID string
}

// attempts remembers the takes whose callers have hung up. It is safe for concurrent use.
//
// It has two generations, so that each attempt is kept for at least forgetAttemptIn.
type attempts struct {
	mu    sync.RWMutex
	byID  map[attemptID][]LostOp
	older map[attemptID][]LostOp // the previous byID
	since instant                // when byID was created
}

// NoteAttempt records a soft take that the cluster may have charged, but whose caller has left without an answer.
func (t *Table) NoteAttempt(policy string, op *wire.Op, doubt LostOp) {
	if op.RequestID == "" || doubt.Outcome == nil {
		return
	}
	a, now := &t.attempts, t.now()
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.byID == nil || now.sub(a.since) > forgetAttemptIn {
		a.older = a.byID
		a.byID = map[attemptID][]LostOp{}
		a.since = now
	}
	if len(a.byID) < maxAttemptIDs {
		id := attemptID{entryID{strings.Clone(policy), strings.Clone(op.Key)}, strings.Clone(op.RequestID)}
		a.byID[id] = append(a.byID[id], doubt)
	}
}

// before returns a copy of the earlier attempts at a take, or nil.
func (a *attempts) before(policy string, op *wire.Op) []LostOp {
	if op.RequestID == "" {
		return nil
	}
	a.mu.RLock()
	defer a.mu.RUnlock()
	id := attemptID{entryID{policy, op.Key}, op.RequestID}
	return slices.Concat(a.older[id], a.byID[id])
}

// NoteUnheard records that the caller of b has left without the reply, while other takes of b were waiting for the
// cluster. Soft buckets then leave what they have charged out of their next syncs, because the retries spend it again.
func (t *Table) NoteUnheard(b *wire.Batch, reply []byte) {
	for res := range b.Results(reply) {
		isRetried := res.Op.Kind == wire.Take && res.Op.RequestID != "" && !res.Op.Overdraw
		if !isRetried || res.Status != wire.StatusAllowed || res.Shadowed || res.LimitSet.Source != wire.FromSoft {
			continue
		}
		if e := t.find(res.LimitSet.Policy, res.Op.Key); e != nil {
			if s, isSoft := e.spender.(*soft); isSoft {
				s.unheard.Add(res.Op.Cost)
			}
		}
	}
}
