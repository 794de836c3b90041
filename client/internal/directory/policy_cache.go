package directory

import (
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/wire"
)

// maxPolicies is how many policies the client remembers: a full catalog with all anonymous parts. The cache only
// fills up if policies were deleted without the client noticing.
const maxPolicies = 20_000

// PolicyCache holds the newest known revision of each policy, for routing and failure rules. It is safe
// for concurrent use.
type PolicyCache struct {
	mu       sync.RWMutex
	byName   map[string]*wire.SetInfo
	hasPools atomic.Bool // some policy has had a pool
}

// Learn remembers the policies in a response, and reports whether any was new.
func (c *PolicyCache) Learn(sets []wire.SetInfo) (changed bool) {
	for i := range sets {
		set := &sets[i]
		if len(set.Limits) == 0 {
			c.forget(set.Policy)
			continue
		}
		c.mu.RLock()
		isNew := c.isNew(set)
		c.mu.RUnlock()
		if !isNew {
			continue
		}
		c.mu.Lock()
		if c.isNew(set) {
			c.makeRoomFor(set.Policy)
			set = set.Clone()
			c.byName[set.Policy], changed = set, true
			if set.Pool > 0 {
				c.hasPools.Store(true)
			}
		}
		c.mu.Unlock()
	}
	return changed
}

// makeRoomFor evicts any policy if the cache is full. If that one is still in use, the next reply brings it
// back. c.mu is held.
func (c *PolicyCache) makeRoomFor(name string) {
	for other := range c.byName {
		if len(c.byName) < maxPolicies || c.byName[name] != nil {
			return
		}
		delete(c.byName, other)
	}
}

// forget removes a policy that no longer exists, along with its anonymous part.
func (c *PolicyCache) forget(name string) {
	name, _ = api.CutAnonymous(name)
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.byName, name)
	delete(c.byName, api.Anonymous(name))
}

func (c *PolicyCache) clear() {
	c.mu.Lock()
	defer c.mu.Unlock()
	clear(c.byName)
}

// isNew reports whether set should replace what the client knows about its policy. c.mu is held.
func (c *PolicyCache) isNew(set *wire.SetInfo) bool {
	known := c.byName[set.Policy]
	switch {
	case set.Policy == "" || strings.HasPrefix(set.Policy, wire.InlinePrefix):
		return false
	case known == nil:
		return true
	case set.Revision != known.Revision:
		return set.Revision > known.Revision // a follower that lags may send an older one
	case set.Unavailable == wire.FailClosed && set.Mode != wire.ModeSoft:
		return false // the client never decides by these limits
	}
	// Overrides and the cluster's enforcement don't show in the revision. The latest set wins, because in an
	// outage, nodes send the policy's own limits with their errors.
	return set.Enforcement != known.Enforcement || !slices.Equal(set.Limits, known.Limits)
}

// Get returns the newest known revision of a policy, or nil. For an anonymous name, it falls back to
// the main policy, which may not have an anonymous part.
func (c *PolicyCache) Get(name string) *wire.SetInfo {
	c.mu.RLock()
	defer c.mu.RUnlock()
	known := c.byName[name]
	if whole, anonymous := api.CutAnonymous(name); anonymous {
		if p := c.byName[whole]; known == nil || p != nil && p.Revision > known.Revision {
			return p
		}
	}
	return known
}
