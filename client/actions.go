package client

import (
	"strings"
	"sync"
	"sync/atomic"

	"github.com/rlstore/rlstore/internal/wire"
)

// maxActions is how many keys [recentActions] remembers. It then forgets any one for each new one.
const maxActions = 32_768

// recentActions remembers which keys an override has allowed or denied, so that an outage doesn't leave them to their
// policy's outage fallback. It is safe for concurrent use.
type recentActions struct {
	any   atomic.Bool // saves the lock in programs that never meet an action
	mu    sync.Mutex
	byKey map[policyKey]*wire.LimitSet
}

type policyKey struct{ policy, key string }

func isExemption(action *wire.LimitSet) bool { return action.Enforcement == wire.EnforceOff }

// learn notes the limit set in the cluster's answer to an operation.
func (a *recentActions) learn(policy string, op *wire.Op, set *wire.LimitSet) {
	isAction := set.IsFromAction()
	if !isAction && (!a.any.Load() || op.Kind == wire.Refund) { // the answer to a refund doesn't show a deny
		return
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	known := a.byKey[policyKey{policy, op.Key}]
	switch {
	case !isAction:
		delete(a.byKey, policyKey{policy, op.Key})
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
	a.byKey[policyKey{strings.Clone(policy), strings.Clone(op.Key)}] = set.Clone()
}

// get returns the limit set with which an action last decided a key, or nil.
func (a *recentActions) get(policy, key string) *wire.LimitSet {
	if !a.any.Load() {
		return nil
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.byKey[policyKey{policy, key}]
}

// exemptions returns the latest revision at which each policy had an exempt key.
func (a *recentActions) exemptions() map[string]uint64 {
	a.mu.Lock()
	defer a.mu.Unlock()
	revisions := map[string]uint64{}
	for id, set := range a.byKey {
		if isExemption(set) {
			revisions[id.policy] = max(revisions[id.policy], set.Revision)
		}
	}
	return revisions
}
