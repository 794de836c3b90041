package activity

import (
	"iter"
	"slices"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/wire"
)

// decisionCollector shows the denials that each policy can have, even before the first. Prometheus's increase ignores
// the first sample of a series, and would otherwise miss a short burst.
type decisionCollector struct {
	*prometheus.CounterVec
	sets iter.Seq[*policy.Set] // can be nil
}

func (c decisionCollector) Collect(ch chan<- prometheus.Metric) {
	if c.sets != nil {
		for set := range c.sets {
			c.addZeros(set)
		}
	}
	c.CounterVec.Collect(ch)
}

func (c decisionCollector) addZeros(s *policy.Set) {
	addIf := func(canHappen bool, source string, result int) {
		if canHappen {
			c.WithLabelValues(s.Policy, source, resultNames[result])
		}
	}
	hasShadowLimit := slices.ContainsFunc(s.Limits, func(l wire.Limit) bool { return l.Shadow })
	addIf(true, api.SourceStore, resultDenied)
	addIf(s.Enforcement == wire.EnforceShadow || hasShadowLimit, api.SourceStore, resultShadowed)
	addIf(s.Mode == wire.ModeLeased || s.Promoted != nil, api.SourceLease, resultDenied)
	addIf(s.Mode == wire.ModeSoft, api.SourceSoft, resultDenied)
	addIf(s.RememberDenials > 0, api.SourceRemembered, resultDenied)
	addIf(s.Overrides != nil, api.SourceOverride, resultDenied)
}
