package policydoc

import (
	"fmt"
	"time"

	"go.yaml.in/yaml/v3"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/wire"
)

// Bounds of fields that belong to a mode or to on_unavailable.
const (
	minLeaseTTL = api.Duration(100 * time.Millisecond)
	maxLeaseTTL = api.Duration(time.Hour)

	minSyncInterval = api.Duration(10 * time.Millisecond)
	maxSyncInterval = api.Duration(time.Minute)

	minUnavailableFor = api.Duration(time.Second)
	maxUnavailableFor = year

	maxHotKeys = 64

	// 5 s is long enough that leases add few log entries, and short enough that tokens held
	// by a crashed client return soon.
	defaultLeaseTTL = api.Duration(5 * time.Second)
	// The longer the interval, the more a soft limit can be exceeded.
	defaultSyncInterval = api.Duration(time.Second)
)

// readMode reads mode and the fields that only some modes have.
func (c *checker) readMode(fields fieldMap, p *api.Policy) {
	if v := fields["mode"]; v != nil {
		p.Mode = c.readChoice(v, "mode", policy.Modes)
		if p.Mode != api.ModeStrict {
			c.checkLocalDecisions(v, "mode", p)
		}
	}
	leases := p.Mode == api.ModeLeased || p.Mode == api.ModeAuto
	if leases {
		p.LeaseTTL = defaultLeaseTTL
	}
	if v := fields["lease_ttl"]; v != nil && c.checkApplies(v, "lease_ttl", leases, "mode leased or auto") {
		p.LeaseTTL = c.readMillis(v, "lease_ttl", minLeaseTTL, maxLeaseTTL)
	}
	syncs := p.Mode == api.ModeSoft
	if syncs {
		p.SyncInterval = defaultSyncInterval
	}
	if v := fields["sync_interval"]; v != nil && c.checkApplies(v, "sync_interval", syncs, "mode soft") {
		p.SyncInterval = c.readMillis(v, "sync_interval", minSyncInterval, maxSyncInterval)
	}
	if v := fields["hot_keys"]; v != nil && c.checkApplies(v, "hot_keys", p.Mode == api.ModeAuto, "mode auto") {
		if len(v.Content) > maxHotKeys {
			c.errorf(v, "hot_keys", "too many keys: %d; the maximum is %d", len(v.Content), maxHotKeys)
			return
		}
		p.HotKeys = c.readList(v, "hot_keys", "user:1", c.readKey)
	}
}

// readOnUnavailable reads on_unavailable and on_unavailable_for.
func (c *checker) readOnUnavailable(fields fieldMap, p *api.Policy) {
	if v := fields["on_unavailable"]; v != nil {
		p.OnUnavailable = c.readChoice(v, "on_unavailable", policy.FailureRules)
		if p.OnUnavailable != api.FailClosed {
			c.checkLocalDecisions(v, "on_unavailable", p)
		}
	}
	v := fields["on_unavailable_for"]
	allows := p.OnUnavailable != api.FailClosed
	if v != nil && c.checkApplies(v, "on_unavailable_for", allows, "on_unavailable open or local") {
		p.OnUnavailableFor = c.readMillis(v, "on_unavailable_for", minUnavailableFor, maxUnavailableFor)
	}
}

// readBlockFor reads one duration, or a list of them.
func (c *checker) readBlockFor(n *yaml.Node) (list []api.Duration) {
	const path = "block_for"
	switch {
	case n.Kind != yaml.SequenceNode:
		return []api.Duration{c.readMillis(n, path, policy.MinPer, policy.MaxPer)}
	case len(n.Content) > wire.MaxBlocks:
		c.errorf(n, path, "too many durations: %d; the maximum is %d", len(n.Content), wire.MaxBlocks)
		return nil
	}
	for i, v := range n.Content {
		if at := fmt.Sprintf("%s[%d]", path, i); c.checkPlain(v, at) {
			list = append(list, c.readMillis(v, at, policy.MinPer, policy.MaxPer))
		}
	}
	return list
}

// checkLocalDecisions rejects a setting that decides takes outside the cluster if p has a concurrency limit or
// a pool. Only the cluster knows how many permits are held, and what other keys have used.
func (c *checker) checkLocalDecisions(n *yaml.Node, path string, p *api.Policy) {
	switch {
	case policy.HasPermits(p):
		c.errorf(n, path, "%s does not work with concurrency limits; remove the field", quote(n.Value))
	case n.Value != api.FailOpen && len(p.BlockFor) > 0:
		c.errorf(n, path, "%s does not work with block_for, because only the cluster tracks blocks; remove the field",
			quote(n.Value))
	case n.Value != api.FailOpen && policy.HasShadowLimit(p):
		c.errorf(n, path, "%s does not work with a limit whose enforcement is shadow, "+
			"which only the cluster can evaluate; remove %s while the limit is in shadow mode", quote(n.Value), path)
	case n.Value != api.FailOpen && policy.HasCredits(p):
		c.errorf(n, path, "%s does not work with credits, which only the cluster can spend; remove the field",
			quote(n.Value))
	case n.Value != api.FailOpen && policy.HasOverage(p):
		c.errorf(n, path, "%s does not work with overage, which only the cluster can count; remove the field",
			quote(n.Value))
	case n.Value != api.FailOpen && policy.HasHeadroom(p):
		c.errorf(n, path, "%s does not work with headroom, which only the cluster can keep free; remove the field",
			quote(n.Value))
	case n.Value == api.FailLocal && policy.HasClosedLimit(p):
		c.errorf(n, path, "%s does not work with a plan that has rate 0, because a local bucket would deny all of its takes; "+
			"use open or closed", quote(n.Value))
	case n.Value != api.FailOpen && policy.HasPool(p):
		c.errorf(n, path, "%s does not work with a pool, which only the cluster can charge; remove the field",
			quote(n.Value))
	}
}

// checkApplies returns ok. If ok is false, it reports that the field works only with another setting.
func (c *checker) checkApplies(n *yaml.Node, path string, ok bool, setting string) bool {
	if !ok {
		c.errorf(n, path, "%s only works with %s; remove it", path, setting)
	}
	return ok
}
