package limiter

import (
	"maps"
	"strings"
	"sync"
	"time"

	"github.com/rlstore/rlstore/internal/wire"
)

const (
	// If at least busyQueueLength batches wait for a shard, its log is the bottleneck. The value is well above the
	// queue's length under moderate load, and well below its capacity.
	busyQueueLength = 32
	// While the log is the bottleneck, a key with takesToGetHot takes in a second becomes hot.
	takesToGetHot = 100
	// A key is hot for hotDuration. If it gets at least takesToStayHot takes in that time, it stays hot.
	hotDuration    = 30 * time.Second
	takesToStayHot = 900
	// maxHotKeys is how many keys can be hot at the same time.
	maxHotKeys = 1024
	// maxCountedKeys is how many keys are counted each second. A busy key is almost certainly among the first.
	maxCountedKeys = 8192
)

// hotKeys tracks the hot keys of policies in auto mode. Takes of hot keys are leased. A shard's leader detects hot
// keys, and other nodes learn about them from its replies.
type hotKeys struct {
	mu            sync.Mutex // guards the fields below
	keys          map[bucketID]*hotKey
	counts        map[bucketID]*int // takes in the current second, while the log was the bottleneck
	countingSince time.Duration
	sweptAt       time.Duration // when expired keys were last deleted
}

type bucketID struct{ policy, key string }

// clone copies the strings, which may point into a request's body.
func (id bucketID) clone() bucketID { return bucketID{strings.Clone(id.policy), strings.Clone(id.key)} }

type hotKey struct {
	until time.Duration
	takes int // since the last change of until
}

// countIfHot reports whether a key is hot. If it is, the operation counts toward keeping it hot.
func (h *hotKeys) countIfHot(now time.Duration, id bucketID) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	k := h.keys[id]
	switch {
	case k == nil:
		return false
	case now < k.until:
		k.takes++
		return true
	case k.takes >= takesToStayHot && now-k.until < time.Second: // unless it has been idle since
		*k = hotKey{until: now + hotDuration}
		return true
	}
	delete(h.keys, id)
	return false
}

// mark makes a key hot. It doesn't retain id. The caller must hold h.mu.
func (h *hotKeys) mark(now time.Duration, id bucketID) {
	if now-h.sweptAt >= hotDuration { // keys that have gone silent must not fill the table
		maps.DeleteFunc(h.keys, func(_ bucketID, k *hotKey) bool { return now-k.until >= time.Second })
		h.sweptAt = now
	}
	if h.keys[id] != nil || len(h.keys) >= maxHotKeys {
		return
	}
	if h.keys == nil {
		h.keys = map[bucketID]*hotKey{}
	}
	h.keys[id.clone()] = &hotKey{until: now + hotDuration}
}

// countTakes counts the takes for each key, and marks the busy keys as hot. A shard's leader calls it
// while many batches are waiting.
func (h *hotKeys) countTakes(now time.Duration, part *batchPart) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.counts == nil || now-h.countingSince >= time.Second {
		h.counts, h.countingSince = map[bucketID]*int{}, now
	}
	for _, op := range part.batch.All() {
		if op.Kind != wire.Take || !isAuto(part.sets[op.PolicyIndex]) {
			continue
		}
		id := bucketID{part.sets[op.PolicyIndex].Policy, op.Key}
		if n := h.counts[id]; n != nil {
			*n++
			if *n >= takesToGetHot {
				h.mark(now, id)
			}
		} else if len(h.counts) < maxCountedKeys {
			h.counts[id.clone()] = new(1)
		}
	}
}

// markFromReply marks the keys that are hot according to the leader's reply.
func (h *hotKeys) markFromReply(now time.Duration, part *batchPart, reply []byte) {
	for res := range part.batch.Results(reply) {
		if res.Op.Kind == wire.Take && res.LimitSet != nil && res.LimitSet.Mode == wire.ModeLeased &&
			isAuto(part.sets[res.Op.PolicyIndex]) {
			h.mu.Lock()
			h.mark(now, bucketID{res.LimitSet.Policy, res.Op.Key})
			h.mu.Unlock()
		}
	}
}
