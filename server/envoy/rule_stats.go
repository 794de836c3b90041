package envoy

// The groups of counters.
const (
	serviceStats = "ratelimit.service"
	callStats    = serviceStats + ".call.should_rate_limit"
	limitStats   = serviceStats + ".rate_limit." // followed by a rule's path
	grpcStats    = "ratelimit_server.ShouldRateLimit"
)

// addRuleStats adds a descriptor's hits to the stats of its rule.
func (s *service) addRuleStats(d *descriptor) {
	c := d.binding
	if c == nil {
		return
	}
	group := limitStats + d.StatPath
	if d.StatName != d.StatPath { // the name contains values from the request
		group = s.stats.DynamicGroup(limitStats+d.StatName, group)
	}
	if d.refund {
		s.stats.Add(group, "total_negative_hits", d.hits)
		return
	}
	within := c.Allowed && !c.Shadowed
	used := c.Limit - c.Remaining
	if d.isRepeated || !within && c.Remaining >= 0 { // only counters say how far they are over
		used = c.Limit + d.hits
	}
	hitsAbove := func(level int64) int64 { return min(d.hits, max(0, used-level)) }
	over := hitsAbove(c.Limit)
	// envoyproxy/ratelimit computes this threshold in float32, and our counts must round the same way.
	nearLimit := int64(float32(c.Limit) * float32(s.nearLimitRatio))
	add := func(suffix string, n int64) {
		if n > 0 {
			s.stats.Add(group, suffix, n)
		}
	}
	add("total_hits", d.hits)
	add("near_limit", hitsAbove(nearLimit)-over)
	add("over_limit", over)
	if d.isRepeated {
		add("over_limit_with_local_cache", over)
	}
	if within {
		add("within_limit", d.hits)
	} else if !d.isOver() {
		add("shadow_mode", over)
	}
}
