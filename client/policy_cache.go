package client

import (
	"context"
	"slices"
	"strings"
	"sync"

	"github.com/rlstore/rlstore/api"
)

// learnPolicies remembers the policies in a response, and reports whether any was new.
func (m *memory) learnPolicies(sets []api.SetInfo) (changed bool) {
	for i := range sets {
		set := &sets[i]
		m.mu.RLock()
		isNew := m.isNew(set)
		m.mu.RUnlock()
		if !isNew {
			continue
		}
		m.mu.Lock()
		if m.isNew(set) {
			set = set.Clone()
			m.policies[set.Policy], changed = set, true
			if set.Pool > 0 {
				m.hasPools.Store(true)
			}
		}
		m.mu.Unlock()
	}
	return changed
}

// isNew reports whether set should replace what the client knows about its policy. m.mu is held.
func (m *memory) isNew(set *api.SetInfo) bool {
	known := m.policies[set.Policy]
	switch {
	case set.Policy == "" || strings.HasPrefix(set.Policy, "inline:") || len(set.Limits) == 0:
		return false
	case known == nil:
		return len(m.policies) < maxPolicies
	case set.Revision != known.Revision:
		return set.Revision > known.Revision // a follower that lags may send an older one
	case set.Unavailable == api.FailClosed && set.Mode != api.Soft:
		return false // the client never decides by these limits
	}
	// Overrides and the cluster's enforcement don't show in the revision. The latest set wins, because in an
	// outage, nodes send the policy's own limits with their errors.
	return set.Enforcement != known.Enforcement || !slices.Equal(set.Limits, known.Limits)
}

// policy returns the newest known revision of a policy, or nil. For an anonymous name, it falls back to
// the main policy, which may not have an anonymous part.
func (m *memory) policy(name string) *api.SetInfo {
	m.mu.RLock()
	defer m.mu.RUnlock()
	known := m.policies[name]
	if whole, anonymous := api.CutAnonymous(name); anonymous {
		if p := m.policies[whole]; known == nil || p != nil && p.Revision > known.Revision {
			return p
		}
	}
	return known
}

// slot returns the slot of an item. If the client does not know yet that the item's policy has a pool, the slot
// may be wrong. Then the node refuses the batch, and sends the policy with its error.
func (m *memory) slot(it *item) uint16 {
	if it.Kind.OnHold() {
		return it.Hold.ID.Slot()
	}
	if m.hasPools.Load() && !it.inline {
		if set := m.policy(it.policy); set != nil {
			return set.Slot(it.Key)
		}
	}
	return api.Slot(it.Key)
}

// fetchPolicy asks all nodes for a policy that the client does not know. A node that can't decide sends it
// with its error.
//
// In each outage, only the first takes of a policy wait for this. Later, the breaker's probes ask.
func (m *memory) fetchPolicy(ctx context.Context, policy, key string) {
	ctx, cancel := m.c.withTimeout(ctx)
	defer cancel()
	done := make(chan struct{})
	if first, asked := m.fetches.LoadOrStore(policy, done); asked {
		select {
		case <-first.(chan struct{}):
		case <-ctx.Done():
		}
		return
	}
	defer close(done)
	it := item{policy: policy, Op: api.Op{Kind: api.Peek, Key: key}}
	b := &batch{sender: m.c.dir.routes.Load().sender(&it), items: []item{it}}
	body := b.encode()
	var asking sync.WaitGroup
	for _, e := range m.c.dir.all() {
		asking.Go(func() {
			r := (&attempt{batch: b, body: body}).post(ctx, m.c, target{node: e})
			defer r.free()
			if r.problem != nil && m.learnPolicies(r.problem.PolicySets()) || r.reply != nil && m.learnPolicies(r.reply.Sets) {
				cancel() // one answer is enough
			}
		})
	}
	asking.Wait()
}
