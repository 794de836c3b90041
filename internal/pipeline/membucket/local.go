package membucket

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rlstore/rlstore/internal/wire"
)

// localBucket follows the level that the cluster last reported for a key, in case of an outage. Then the "local"
// fallback spends from it, and a new soft bucket starts from it. The cluster never charges what it spends.
type localBucket struct {
	*bucket
	entryID
	usedAt    atomic.Int64       // an instant
	emptyAt   map[string]instant // by name, when the cluster last said that a window had no token; guarded by mu
	stopTimer func()             // guarded by Table.mu

	stateMu  sync.Mutex // held to change the bucket's state, and from an edit until its decision
	override bool       // see [Table.hasOverride]
}

// localIdleTime is how long a full local bucket stays in the table.
const localIdleTime = 10 * time.Second

// needsLocal reports whether a key with these levels should have a local bucket. A soft key needs one only if
// starting an outage with a full bucket and the policy's own limits would be far off.
func (t *Table) needsLocal(policy string, set *wire.LimitSet, values []wire.LimitValues, overridden bool) bool {
	switch {
	case set.Enforcement != wire.EnforceFully:
		return false
	case set.OnUnavailable == wire.FailLocal:
		return true
	case set.Mode != wire.ModeSoft:
		return false
	}
	for i, v := range values {
		if 2*v.Remaining < set.Limits[i].Burst {
			return true
		}
	}
	return t.hasOverride(policy, set, overridden)
}

// hasOverride reports whether set is an override's, and the caller of [Table.AfterOutage] won't know that. overridden
// is what the cluster has said. A reply with too many sets can't say so, and then only different limits show it.
func (t *Table) hasOverride(policy string, set *wire.LimitSet, overridden bool) bool {
	if t.cfg.Policy == nil {
		return false
	}
	own := t.cfg.Policy(policy)
	return overridden || own != nil && !slices.Equal(own.Limits, set.Limits)
}

// findLocal returns the local bucket of a key, or nil.
func (t *Table) findLocal(policy, key string) *localBucket {
	if t.nLocals.Load() == 0 { // saves a lookup for each take of a quiet soft key
		return nil
	}
	stored, _ := t.locals.Load(entryID{policy, key})
	l, _ := stored.(*localBucket)
	return l
}

// remember sets a key's local bucket to what the cluster has said. It adds the bucket if the key needs one.
func (t *Table) remember(policy, key string, state *BucketState) {
	now, l := t.now(), t.findLocal(policy, key)
	if l == nil && t.needsLocal(policy, state.Set, state.Values, state.overridden) {
		l = t.addLocal(now, policy, key, state, true)
	}
	if l != nil {
		l.usedAt.Store(int64(now))
		l.noteEmptyWindows(now, state)
		l.stateMu.Lock()
		defer l.stateMu.Unlock()
		l.flushSpent(now)
		l.update(now, now, state)
		l.override = t.hasOverride(policy, state.Set, state.overridden)
	}
}

// keepLevel gives a key a local bucket with the level of its soft bucket, if there is room.
func (t *Table) keepLevel(now instant, id entryID, state *BucketState) {
	if l := t.addLocal(now, id.policy, id.key, state, true); l != nil {
		l.usedAt.Store(int64(now))
		l.update(now, now, state)
	}
}

// decideBy decides a take or a peek by the rule "local" of set. The key's last state may be from a revision with other
// limits or another rule, so the bucket first switches to set. Then its answer names the revision that has decided.
//
// Only the cluster knows whether an edit concerns a key with an override or a block. Such a key keeps its limits, and
// also their revision, unless that had another rule.
func (l *localBucket) decideBy(set *wire.LimitSet, now instant, op *wire.Op) Decision {
	l.stateMu.Lock()
	defer l.stateMu.Unlock()
	last := l.state.Set
	keepsLimits := l.override || last.HasBlockLimit()
	newRule := last.Revision != set.Revision && last.OnUnavailable != wire.FailLocal
	if newRule || last.Revision < set.Revision && !keepsLimits {
		next := set.ForReply()
		if keepsLimits {
			next.Limits, next.PoolLimits = last.Limits, last.PoolLimits
		}
		l.switchTo(now, newBucketState(next, nil))
	}
	return l.decide(now, op)
}

// switchTo gives a bucket the limits of state, which must be new. As in the cluster, spent tokens stay spent, a limit
// with a new name starts full, and a lower limit causes a debt of at most one burst.
func (b *bucket) switchTo(now instant, state *BucketState) {
	b.lockAt(now)
	defer b.mu.Unlock()
	levels := make([]level, len(state.Set.Limits))
	for i := range levels {
		l, v := &state.Set.Limits[i], &levels[i]
		v.tokens = l.Burst
		if j := slices.IndexFunc(b.state.Set.Limits, func(old wire.Limit) bool { return old.Name == l.Name }); j >= 0 {
			*v = b.levels[j].convert(&b.state.Set.Limits[j], l, now)
		}
		state.Values[i] = v.values(l, now)
	}
	b.state, b.levels = state, levels
}

// addLocal returns the local bucket of a key, and adds a full one if needed. It returns nil if there is no room.
// Buckets that are added as a precaution get half the room, which leaves the rest for an outage.
func (t *Table) addLocal(now instant, policy, key string, state *BucketState, precaution bool) *localBucket {
	t.mu.Lock()
	defer t.mu.Unlock()
	if l := t.findLocal(policy, key); l != nil {
		return l
	}
	if t.closed || precaution && !t.room.isHalfEmpty(policy) || !t.room.take(now, policy) {
		return nil
	}
	l := &localBucket{bucket: newBucket(wire.FromLocal, new(fastPath), state, now), entryID: newEntryID(policy, key)}
	l.usedAt.Store(int64(now))
	t.nLocals.Add(1)
	t.locals.Store(l.entryID, l)
	t.removeWhenIdle(l)
	return l
}

// removeWhenIdle removes a local bucket once it is unused and full, because a new one starts full. t.mu is held.
func (t *Table) removeWhenIdle(l *localBucket) {
	l.stopTimer = t.cfg.Clock.AfterFunc(localIdleTime, func() {
		now := t.now()
		idle := now.sub(instant(l.usedAt.Load())) >= localIdleTime && l.isFull(now)
		t.mu.Lock()
		defer t.mu.Unlock()
		if idle {
			t.removeLocal(l)
		} else if t.findLocal(l.policy, l.key) == l {
			t.removeWhenIdle(l)
		}
	})
}

// forgetLocal removes the local bucket of a key, if it has one.
func (t *Table) forgetLocal(policy, key string) {
	if l := t.findLocal(policy, key); l != nil {
		t.mu.Lock()
		defer t.mu.Unlock()
		t.removeLocal(l)
	}
}

// removeLocal removes l, unless it is already gone. t.mu is held.
func (t *Table) removeLocal(l *localBucket) {
	if t.locals.CompareAndDelete(l.entryID, l) {
		l.stopTimer()
		t.nLocals.Add(-1)
		t.room.release(l.policy)
	}
}
