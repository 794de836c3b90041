package policy

import (
	"fmt"
	"slices"
	"time"

	"go.yaml.in/yaml/v3"

	"github.com/rlstore/rlstore/api"
)

// Bounds of fields that belong to a mode or to on_unavailable.
const (
	MinLeaseTTL = api.Duration(100 * time.Millisecond)
	MaxLeaseTTL = api.Duration(time.Hour)

	MinSyncInterval = api.Duration(10 * time.Millisecond)
	MaxSyncInterval = api.Duration(time.Minute)

	MinUnavailableFor = api.Duration(time.Second)
	MaxUnavailableFor = api.Duration(8784 * time.Hour)

	MaxHotKeys = 64

	// 5 s is long enough that leases add few log entries, and short enough that tokens held
	// by a crashed client return soon.
	defaultLeaseTTL = api.Duration(5 * time.Second)
	// The longer the interval, the more a soft limit can be exceeded.
	defaultSyncInterval = api.Duration(time.Second)
)

const (
	strict = "strict"
	leased = "leased"
	soft   = "soft"
	// Auto is the mode that leases hot keys and keeps all others strict.
	Auto = "auto"

	closed = "closed"
)

// mode reads mode and the fields that only some modes have.
func (c *checker) mode(f map[string]*yaml.Node, p *api.Policy) {
	if v := f["mode"]; v != nil {
		p.Mode = c.pick(v, "mode", modes)
		if p.Mode != strict {
			c.needsStore(v, "mode", p)
		}
	}
	leases := p.Mode == leased || p.Mode == Auto
	if leases {
		p.LeaseTTL = defaultLeaseTTL
	}
	if v := f["lease_ttl"]; v != nil && c.belongs(v, "lease_ttl", leases, "mode leased or auto") {
		p.LeaseTTL, _ = c.millis(v, "lease_ttl", MinLeaseTTL, MaxLeaseTTL)
	}
	if p.Mode == soft {
		p.SyncInterval = defaultSyncInterval
	}
	if v := f["sync_interval"]; v != nil && c.belongs(v, "sync_interval", p.Mode == soft, "mode soft") {
		p.SyncInterval, _ = c.millis(v, "sync_interval", MinSyncInterval, MaxSyncInterval)
	}
	if v := f["hot_keys"]; v != nil && c.belongs(v, "hot_keys", p.Mode == Auto, "mode auto") {
		p.HotKeys = c.hotKeys(v, "hot_keys")
	}
}

// unavailable reads on_unavailable and on_unavailable_for.
func (c *checker) unavailable(f map[string]*yaml.Node, p *api.Policy) {
	if v := f["on_unavailable"]; v != nil {
		p.OnUnavailable = c.pick(v, "on_unavailable", unavailables)
		if p.OnUnavailable != closed {
			c.needsStore(v, "on_unavailable", p)
		}
	}
	if v := f["on_unavailable_for"]; v != nil && c.belongs(v, "on_unavailable_for", p.OnUnavailable != closed, "on_unavailable open or local") {
		p.OnUnavailableFor, _ = c.millis(v, "on_unavailable_for", MinUnavailableFor, MaxUnavailableFor)
	}
}

// needsStore rejects a value that doesn't work with concurrency limits or a pool: only the store knows how
// many permits are held, and what other keys have used.
func (c *checker) needsStore(n *yaml.Node, path string, p *api.Policy) {
	switch {
	case uses(p, concurrency):
		c.add(n, path, "%s does not work with concurrency limits; remove the field", quote(n.Value))
	case len(p.Pool) > 0 || p.Anonymous != nil && len(p.Anonymous.Pool) > 0:
		c.add(n, path, "%s does not work with a pool, because only the store can charge that; remove the field", quote(n.Value))
	}
}

// uses reports whether a limit of the policy has an algorithm.
func uses(p *api.Policy, algorithm string) bool {
	is := func(l api.Limit) bool { return l.Algorithm == algorithm }
	part := Anonymous(p)
	return slices.ContainsFunc(p.Limits, is) || slices.ContainsFunc(p.Pool, is) || part != nil && uses(part, algorithm)
}

// belongs returns ok, and reports the field at path if ok is false.
func (c *checker) belongs(n *yaml.Node, path string, ok bool, to string) bool {
	if !ok {
		c.add(n, path, "%s only works with %s; remove it", path, to)
	}
	return ok
}

// millis is like duration, but accepts only whole milliseconds, which log entries store.
func (c *checker) millis(n *yaml.Node, path string, low, high api.Duration) (api.Duration, bool) {
	d, ok := c.duration(n, path, low, high)
	if ok && time.Duration(d)%time.Millisecond != 0 {
		c.add(n, path, "must be a whole number of milliseconds, not %s", d)
		return 0, false
	}
	return d, ok
}

// hotKeys reads a list of keys. It returns nil for an empty list.
func (c *checker) hotKeys(n *yaml.Node, path string) []string {
	switch {
	case n.Kind != yaml.SequenceNode:
		c.add(n, path, "must be a list of keys, not %s", kindOf(n))
		return nil
	case len(n.Content) > MaxHotKeys:
		c.add(n, path, "too many keys: %d; the maximum is %d", len(n.Content), MaxHotKeys)
		return nil
	}
	var keys []string
	for i, v := range n.Content {
		at := fmt.Sprintf("%s[%d]", path, i)
		if !c.plain(v, at) {
			continue
		}
		key, ok := c.text(v, at)
		if !ok {
			continue
		}
		c.problem(v, at, api.CheckKey(key))
		if slices.Contains(keys, key) {
			c.add(v, at, "duplicate key %s", quote(key))
		}
		keys = append(keys, key)
	}
	return keys
}
