package limiter

import (
	"maps"
	"strings"
	"sync"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/policy"
)

const (
	// If at least busyQueue batches wait for a shard, its log is the bottleneck. At a
	// moderate load far fewer wait, and the queue holds far more.
	busyQueue = 32
	// While the log is the bottleneck, a key with hotTakes takes in a second becomes hot.
	hotTakes = 100
	// A key is hot for hotFor. If it had keptTakes takes in that time, it stays hot.
	hotFor    = 30 * time.Second
	keptTakes = 900
	// maxHot is how many keys can be hot at the same time.
	maxHot = 1024
)

// hotKeys knows the hot keys of policies in mode auto. Takes of hot keys are leased. The leader
// of a shard finds them, and other nodes learn them from its answers.
type hotKeys struct {
	mu     sync.Mutex // guards the fields below
	keys   map[subject]*hotKey
	counts *sketch // takes since second, while the log was the bottleneck
	second int64
	swept  int64 // when expired keys were last deleted
}

type hotKey struct {
	until int64
	takes int // since the last change of until
}

// isHot reports whether takes of a key should be leased. The policy is in mode auto.
func (l *Limiter) isHot(set *policy.Set, key string) bool {
	return set.HotKeys[key] || l.hot.has(l.now(), subject{set.Policy, key})
}

// has reports whether a key is hot, and counts a take of it.
func (h *hotKeys) has(now int64, s subject) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	k := h.keys[s]
	switch {
	case k == nil:
		return false
	case now < k.until:
		k.takes++
		return true
	case k.takes >= keptTakes:
		*k = hotKey{until: now + int64(hotFor)}
		return true
	}
	delete(h.keys, s)
	return false
}

// mark makes a key hot. It copies s. h.mu is held.
func (h *hotKeys) mark(now int64, s subject) {
	if now-h.swept >= int64(hotFor) { // keys that have gone silent must not fill the table
		maps.DeleteFunc(h.keys, func(_ subject, k *hotKey) bool { return now-k.until >= int64(time.Second) })
		h.swept = now
	}
	if h.keys[s] != nil || len(h.keys) >= maxHot {
		return
	}
	if h.keys == nil {
		h.keys = map[subject]*hotKey{}
	}
	h.keys[subject{strings.Clone(s.policy), strings.Clone(s.key)}] = &hotKey{until: now + int64(hotFor)}
}

// count counts the takes of each key, and makes those with many takes hot. The leader of a
// shard calls it while many batches wait.
func (h *hotKeys) count(now int64, part *shardBatch) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.counts == nil || now-h.second >= int64(time.Second) {
		h.counts, h.second = newSketch(), now
	}
	for _, op := range part.batch.All() {
		if op.Kind != api.Take || !isAuto(part.sets[op.Policy]) {
			continue
		}
		s := subject{part.sets[op.Policy].Policy, op.Key}
		h.counts.add(s, 1)
		if c := h.counts.keys[s]; c.count-c.maxError >= hotTakes {
			h.mark(now, s)
		}
	}
}

// learn marks the keys that are hot at the leader, which sent the reply.
func (h *hotKeys) learn(now int64, part *shardBatch, reply []byte) {
	r := decodeUnlessReplayed(reply)
	for op, res := range results(part.batch, r) {
		if op.Kind == api.Take && !res.Status.Bare() && isAuto(part.sets[op.Policy]) && r.Sets[res.Set].Mode == api.Leased {
			h.mu.Lock()
			h.mark(now, subject{part.sets[op.Policy].Policy, op.Key})
			h.mu.Unlock()
		}
	}
}
