package policy

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/rlstore/rlstore/api"
)

// Supported returns an error if this version can't apply a normalized policy. Replicas check
// policies from the log with it. Unlike [Parse], it ignores upper and lower bounds, so that old
// logs still work after a bound changes.
func Supported(p *api.Policy) error {
	if p.Name == "" || len(p.Limits) == 0 {
		return fmt.Errorf("policy %q has no name or no limits", p.Name)
	}
	for _, f := range []struct {
		field, value string
		ch           choice
	}{{"mode", p.Mode, modes}, {"on_unavailable", p.OnUnavailable, failureRules}, {"enforcement", p.Enforcement, enforcements}} {
		if !slices.Contains(f.ch, f.value) {
			return fmt.Errorf("policy %q: unsupported %s %q; this version knows %s", p.Name, f.field, f.value, strings.Join(f.ch, ", "))
		}
	}
	if err := supportedModes(p); err != nil {
		return err
	}
	if err := api.CheckZone(p.ZoneRules); err != nil {
		return fmt.Errorf("policy %q: %w", p.Name, err)
	}
	for _, h := range p.Headers {
		if !slices.Contains(headers, h) {
			return fmt.Errorf("policy %q: unsupported header %q; this version knows %s", p.Name, h, strings.Join(headers, ", "))
		}
	}
	if p.MaxKeys < 0 {
		return fmt.Errorf("policy %q: invalid max_keys %d", p.Name, p.MaxKeys)
	}
	for i, l := range slices.Concat(p.Limits, p.Pool) {
		if !slices.Contains(algorithms, l.Algorithm) {
			return fmt.Errorf("policy %q: limits[%d]: unsupported algorithm %q; this version knows %s",
				p.Name, i, l.Algorithm, strings.Join(algorithms, ", "))
		}
		ok := l.Rate > 0 && l.Per > 0
		switch l.Algorithm {
		case tokenBucket:
			ok = ok && l.Burst > 0
		case fixedWindow:
			ok = ok || l.Rate > 0 && l.Per == api.Month
		case concurrency:
			ok = l.Max > 0
		}
		if l.Name == "" || !ok {
			return fmt.Errorf("policy %q: limits[%d]: invalid %s limit: rate %d, per %s, burst %d, max %d",
				p.Name, i, l.Algorithm, l.Rate, l.Per, l.Burst, l.Max)
		}
	}
	if part := Anonymous(p); part != nil {
		return Supported(part)
	}
	return nil
}

// supportedModes is the part of [Supported] about mode and on_unavailable.
func supportedModes(p *api.Policy) error {
	if (usesAlgorithm(p, concurrency) || len(p.Pool) > 0) && (p.Mode != strict || p.OnUnavailable != closed) {
		return fmt.Errorf("policy %q: concurrency limits and pools don't work with mode %q and on_unavailable %q",
			p.Name, p.Mode, p.OnUnavailable)
	}
	leases := p.Mode == leased || p.Mode == auto
	for _, f := range []struct {
		field string
		value api.Duration
		want  bool
	}{{"lease_ttl", p.LeaseTTL, leases}, {"sync_interval", p.SyncInterval, p.Mode == soft}} {
		if f.want && f.value < api.Duration(time.Millisecond) || !f.want && f.value != 0 {
			return fmt.Errorf("policy %q: invalid %s %s for mode %q", p.Name, f.field, f.value, p.Mode)
		}
	}
	if p.OnUnavailableFor < 0 || p.OnUnavailableFor != 0 && p.OnUnavailable == closed {
		return fmt.Errorf("policy %q: invalid on_unavailable_for %s for on_unavailable %q", p.Name, p.OnUnavailableFor, p.OnUnavailable)
	}
	if len(p.HotKeys) > 0 && p.Mode != auto {
		return fmt.Errorf("policy %q: hot_keys don't work with mode %q", p.Name, p.Mode)
	}
	return nil
}
