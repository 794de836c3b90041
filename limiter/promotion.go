package limiter

import (
	"maps"
	"strings"
	"sync"
	"time"

	"github.com/rlstore/rlstore/internal/wire"
	"github.com/rlstore/rlstore/limiter/delivery"
)

const (
	// A shard is overloaded if busyQueueLength operations wait for its log, at least busyBatches times in a second.
	// The length is well above that under moderate load. It counts operations, because a Go client puts all its
	// callers into one batch.
	busyQueueLength = 32
	busyBatches     = 4
	// While its shard is overloaded, a key with takesToPromote takes in a second is promoted.
	takesToPromote = 100
	// A key stays promoted for promotionDuration. Then it is strict again, because only that shows whether it still
	// needs leases.
	promotionDuration = 30 * time.Second
	// maxPromotedKeys is how many keys can be promoted at the same time.
	maxPromotedKeys = 1024
	// maxCountedKeys is how many keys are counted each second. A hot key is almost certainly among the first.
	maxCountedKeys = 8192
)

// promotedKeys tracks the promoted keys of policies in auto mode, on the leader of their shard. Its replies say that
// those keys are leased. Nodes and clients then lease them, until a reply says that they are strict.
type promotedKeys struct {
	mu      sync.Mutex                 // guards the fields below
	until   map[bucketID]time.Duration // when each key stops being promoted
	sweptAt time.Duration              // when expired keys were last deleted

	// These count what has met a long queue in the current second.
	counts        map[bucketID]*int // takes
	batches       int
	countingSince time.Duration
}

type bucketID struct{ policy, key string }

// clone copies the strings, which may point into a request's body.
func (id bucketID) clone() bucketID { return bucketID{strings.Clone(id.policy), strings.Clone(id.key)} }

func (h *promotedKeys) isPromoted(now time.Duration, id bucketID) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return now < h.until[id]
}

// mark promotes a key. It doesn't retain id. The caller must hold h.mu.
func (h *promotedKeys) mark(now time.Duration, id bucketID) {
	if now-h.sweptAt >= time.Second {
		maps.DeleteFunc(h.until, func(_ bucketID, until time.Duration) bool { return now >= until })
		h.sweptAt = now
	}
	if now < h.until[id] || len(h.until) >= maxPromotedKeys {
		return
	}
	if h.until == nil {
		h.until = map[bucketID]time.Duration{}
	}
	h.until[id.clone()] = now + promotionDuration
}

// countTakes counts the takes for each key, and promotes the hot keys. A shard's leader calls it
// while many operations are waiting.
func (h *promotedKeys) countTakes(now time.Duration, part *delivery.Part) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.counts == nil || now-h.countingSince >= time.Second {
		h.counts, h.batches, h.countingSince = map[bucketID]*int{}, 0, now
	}
	h.batches++
	for _, op := range part.Batch.All() {
		if op.Kind != wire.Take || op.HasAlso() || !isAuto(part.Sets[op.PolicyIndex]) {
			continue
		}
		id := bucketID{part.Sets[op.PolicyIndex].Policy, op.Key}
		if n := h.counts[id]; n != nil {
			*n++
			if *n >= takesToPromote && h.batches >= busyBatches {
				h.mark(now, id)
			}
		} else if len(h.counts) < maxCountedKeys {
			h.counts[id.clone()] = new(1)
		}
	}
}
