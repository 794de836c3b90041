package directory

import (
	"context"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client/internal/transport"
	"github.com/rlstore/rlstore/internal/pipeline/batcher"
	"github.com/rlstore/rlstore/internal/wire"
)

// maxPolicies is how many policies the client remembers: a full catalog with all anonymous parts. The cache only
// fills up if policies were deleted without the client noticing.
const maxPolicies = 20_000

// PolicyCache holds the newest known revision of each policy, for routing and outage fallbacks. It is safe
// for concurrent use.
type PolicyCache struct {
	// OnUnenforced, if set before the first use, is called when a policy turns out to be off or in shadow mode. It must
	// not block or use the cache.
	OnUnenforced func()

	mu     sync.RWMutex
	byName map[string]*wire.LimitSet
	// former has the policies of an earlier cluster at the same addresses, until this one has decided a take.
	former    map[string]*wire.LimitSet
	hasFormer atomic.Bool // saves the lock for each reply
	hasPools  atomic.Bool // some policy has had a pool
	sawOlder  atomic.Bool // a node has sent an older revision; see watchCluster
}

// policiesIn returns the policies that came with a node's reply or error.
func policiesIn(reply *wire.Reply, err error) []wire.LimitSet {
	if err != nil {
		return wire.ProblemPolicies(api.AsProblem(err))
	}
	return reply.Sets
}

// Learn remembers the policies in a response, and reports whether any was new.
func (c *PolicyCache) Learn(sets []wire.LimitSet) (changed bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for i := range sets {
		switch set := &sets[i]; {
		case len(set.Limits) == 0: // the policy no longer exists
			name, _ := api.CutAnonymous(set.Policy)
			delete(c.byName, name)
			delete(c.byName, api.Anonymous(name))
			delete(c.former, name)
			delete(c.former, api.Anonymous(name))
		case c.isNew(set):
			c.makeRoomFor(set.Policy)
			set = set.Clone()
			c.byName[set.Policy], changed = set, true
			c.hasPools.Store(c.hasPools.Load() || set.PoolLimits > 0)
			if IsUnenforced(set) && c.OnUnenforced != nil {
				c.OnUnenforced()
			}
		}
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

// retire makes way for the policies of another cluster. That may be empty and wait for a restore, so the old outage
// fallbacks still apply.
func (c *PolicyCache) retire() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.byName) > 0 {
		c.former, c.byName = c.byName, map[string]*wire.LimitSet{}
		c.hasFormer.Store(true)
	}
}

// forgetFormerAfter drops the retired policies if a reply shows that the new cluster decides by its own.
func (c *PolicyCache) forgetFormerAfter(reply *wire.Reply) {
	isOfPolicy := func(set wire.LimitSet) bool { return isNamed(&set) && len(set.Limits) > 0 }
	if !c.hasFormer.Load() || !slices.ContainsFunc(reply.Sets, isOfPolicy) {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.former = nil
	c.hasFormer.Store(false)
}

// AnyName returns the name of a known policy, or "" if there is none.
func (c *PolicyCache) AnyName() string {
	c.mu.RLock()
	defer c.mu.RUnlock()
	for _, known := range []map[string]*wire.LimitSet{c.byName, c.former} {
		for name := range known {
			return name
		}
	}
	return ""
}

func isNamed(set *wire.LimitSet) bool {
	return set.Policy != "" && !strings.HasPrefix(set.Policy, wire.AdHocPrefix)
}

// isNew reports whether set should replace what the client knows about its policy. c.mu is held.
func (c *PolicyCache) isNew(set *wire.LimitSet) bool {
	known := c.byName[set.Policy]
	switch {
	case !isNamed(set):
		return false
	case known == nil:
		return true
	case set.Revision < known.Revision: // a follower that lags may send that
		c.sawOlder.Store(true)
		return false
	case set.Revision > known.Revision:
		return true
	case set.IsFromAction() || known.IsFromAction(): // an action says nothing about the policy's other keys
		return !set.IsFromAction()
	case set.OnUnavailable == wire.FailClosed && set.Mode != wire.ModeSoft:
		return set.Enforcement != known.Enforcement // the client never decides by these limits
	}
	// The revision doesn't reflect the cluster's enforcement, and a limit set doesn't say whether it comes from an
	// override. So nodes send the policy's own limits last (see attachPolicyLimits in limiter), and the last set wins.
	return set.Enforcement != known.Enforcement || set.Mode != known.Mode || set.OnUnavailable != known.OnUnavailable ||
		!slices.Equal(set.Limits, known.Limits)
}

// Lenient returns the names of the policies whose takes may pass in an outage.
func (c *PolicyCache) Lenient() []string {
	return c.namesWith(func(set *wire.LimitSet) bool {
		return !set.FallsBackTo(wire.FailClosed) || set.Mode == wire.ModeSoft || set.Enforcement == wire.EnforceOff
	})
}

// Unenforced returns the names of the policies that are off or in shadow mode.
func (c *PolicyCache) Unenforced() []string { return c.namesWith(IsUnenforced) }

// IsUnenforced reports whether the policy of a set is off or in shadow mode.
func IsUnenforced(set *wire.LimitSet) bool {
	return set.Enforcement == wire.EnforceShadow || set.Enforcement == wire.EnforceOff && !set.IsFromAction()
}

func (c *PolicyCache) namesWith(matches func(*wire.LimitSet) bool) (names []string) {
	c.mu.RLock()
	defer c.mu.RUnlock()
	for name, set := range c.byName {
		if matches(set) {
			names = append(names, name)
		}
	}
	return names
}

// Get returns the newest known revision of a policy, or nil. For an anonymous name, it falls back to
// the main policy, which may not have an anonymous part.
func (c *PolicyCache) Get(name string) *wire.LimitSet {
	c.mu.RLock()
	defer c.mu.RUnlock()
	if known := lookUp(c.byName, name); known != nil {
		return known
	}
	return lookUp(c.former, name)
}

func lookUp(byName map[string]*wire.LimitSet, name string) *wire.LimitSet {
	known := byName[name]
	if whole, anonymous := api.CutAnonymous(name); anonymous {
		if p := byName[whole]; known == nil || p != nil && p.Revision > known.Revision {
			return p
		}
	}
	return known
}

// refetchInterval is the shortest time between two requests for the same policy.
const refetchInterval = transport.AttemptTimeout

// policyFetch tracks the requests for one policy during an outage.
type policyFetch struct {
	firstDone chan struct{} // closed when the first request ends
	lastStart time.Time
}

// FetchPolicy asks the nodes for a policy. While a breaker is open, no takes reach the nodes, so the client has no
// other way to learn an outage fallback. Only the first takes of each outage wait for the answer.
func (d *Directory) FetchPolicy(ctx context.Context, policy, key string) {
	stored, asked := d.fetches.LoadOrStore(policy, policyFetch{make(chan struct{}), time.Now()})
	f := stored.(policyFetch)
	if !asked {
		d.cfg.Tasks.Go(func() {
			defer close(f.firstDone)
			d.askForPolicy(policy, key)
		})
	}
	due := time.Since(f.lastStart) > refetchInterval
	if due && d.fetches.CompareAndSwap(policy, f, policyFetch{f.firstDone, time.Now()}) {
		d.cfg.Tasks.Go(func() { d.askForPolicy(policy, key) })
	}
	select {
	case <-f.firstDone:
	case <-ctx.Done():
	}
}

// askForPolicy sends a peek to all nodes. A node that can't decide it sends the policy with its error.
func (d *Directory) askForPolicy(policy, key string) {
	ctx, cancel := context.WithTimeout(d.cfg.Tasks.Context(), d.cfg.Timeout)
	defer cancel()
	var peek wire.Batch
	peek.Add(wire.Op{Kind: wire.Peek, PolicyIndex: peek.AddPolicy(policy), Key: key})
	request := batcher.Request{Body: wire.AppendBatch(nil, &peek), Begin: func() bool { return true }}
	var asking sync.WaitGroup
	for _, n := range d.Nodes() {
		asking.Go(func() {
			if d.Policies.Learn(policiesIn(n.Send(ctx, request, transport.NoForward))) {
				cancel() // one answer is enough
			}
		})
	}
	asking.Wait()
}
