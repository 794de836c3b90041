package client

import (
	"strings"
	"sync"
	"sync/atomic"

	"github.com/rlstore/rlstore/internal/batcher"
	"github.com/rlstore/rlstore/internal/wire"
)

// maxActions is how many keys [recentActions] remembers. It then forgets any one for each new one.
const maxActions = 32_768

// recentActions remembers which keys an override has allowed or denied, so that an outage doesn't leave them to their
// policy's failure rule. It is safe for concurrent use.
type recentActions struct {
	any   atomic.Bool // saves the lock in programs that never meet an action
	mu    sync.Mutex
	byKey map[policyKey]*wire.LimitSet
}

type policyKey struct{ policy, key string }

// learn notes the set in the store's answer for an item.
func (a *recentActions) learn(item *batcher.Item, set *wire.LimitSet) {
	isAction := set.IsFromAction()
	if !isAction && (!a.any.Load() || item.Kind == wire.Refund) { // the answer to a refund doesn't show a deny
		return
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	known := a.byKey[policyKey{item.Policy, item.Key}]
	switch {
	case !isAction:
		delete(a.byKey, policyKey{item.Policy, item.Key})
		return
	case known != nil && known.Revision == set.Revision && known.Enforcement == set.Enforcement:
		return
	case a.byKey == nil:
		a.byKey = map[policyKey]*wire.LimitSet{}
		a.any.Store(true)
	case known == nil && len(a.byKey) == maxActions:
		for other := range a.byKey {
			delete(a.byKey, other)
			break
		}
	}
	a.byKey[policyKey{strings.Clone(item.Policy), strings.Clone(item.Key)}] = set.Clone()
}

// get returns the set with which an action last decided an item's key, or nil.
func (a *recentActions) get(item *batcher.Item) *wire.LimitSet {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.byKey[policyKey{item.Policy, item.Key}]
}
