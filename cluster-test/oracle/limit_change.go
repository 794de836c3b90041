package oracle

import (
	"cmp"
	"slices"

	"github.com/rlstore/rlstore/api"
)

// This file models what a contract or a boost does to one limit. The rules are in docs/overrides.md.

// limitChange has the fields that a write has set. It models only those that [limitChange.amendedBy] copies.
type limitChange struct {
	api.Limit
	hasRate, hasOverage bool // their zero values have a meaning
}

func changeOf(l api.Limit) limitChange {
	c := limitChange{Limit: l, hasRate: l.Rate != 0 || l.States("rate"), hasOverage: l.Overage || l.States("overage")}
	c.Stated = ""
	return c
}

// amendedBy returns c with the fields of a later change.
func (c limitChange) amendedBy(later limitChange) limitChange {
	if later.hasRate {
		if isDefault := c.Burst == c.Rate && c.Burst != 0; isDefault {
			c.Burst = later.Rate
		}
		c.Rate, c.hasRate = later.Rate, true
	}
	if later.hasOverage {
		c.Overage, c.hasOverage = later.Overage, true
	}
	c.Algorithm = cmp.Or(later.Algorithm, c.Algorithm)
	c.Per = cmp.Or(later.Per, c.Per)
	c.Burst = cmp.Or(later.Burst, c.Burst)
	c.Max = cmp.Or(later.Max, c.Max)
	c.StartsOn = cmp.Or(later.StartsOn, c.StartsOn)

	// A limit has only the fields of its algorithm.
	switch c.Algorithm {
	case "":
		return c
	case "concurrency":
		return limitChange{Limit: api.Limit{Name: c.Name, Algorithm: c.Algorithm, Max: c.Max, Headroom: c.Headroom}}
	}
	c.Max = 0
	if c.Algorithm != "token_bucket" {
		c.Burst = 0
	}
	if c.Algorithm != "fixed_window" {
		c.Keep = 0
	}
	if c.Per != api.Month {
		c.StartsOn = 0
	}
	return c
}

// The numbers of a limit.
const (
	rateNumber = iota
	burstNumber
	maxPermitsNumber
	numberCount
)

func numbersOf(l *api.Limit) [numberCount]*int64 {
	return [...]*int64{rateNumber: &l.Rate, burstNumber: &l.Burst, maxPermitsNumber: &l.Max}
}

// A numberRule returns the nth of [numbersOf] a limit, from its value before a change and the written one.
type numberRule func(n int, before, written int64) int64

func asWritten(_ int, _, written int64) int64 { return written }

// asBoost makes a raise a minimum, and a cut a maximum.
func asBoost(cuts [numberCount]bool) numberRule {
	return func(n int, before, written int64) int64 {
		if cuts[n] {
			return min(before, written)
		}
		return max(before, written)
	}
}

// underTrial lets a contract that raises the usual limits yield to a higher trial.
func underTrial(usual []api.Limit, name string) numberRule {
	return func(n int, before, written int64) int64 {
		if i := indexOfLimit(usual, name); i >= 0 && written >= *numbersOf(&usual[i])[n] {
			return max(before, written)
		}
		return written
	}
}

// applyTo changes a limit of a key of the policy p, or adds one. Another period or algorithm applies as written.
func (c limitChange) applyTo(p *api.Policy, limits []api.Limit, rule numberRule) []api.Limit {
	i := indexOfLimit(limits, c.Name)
	if i < 0 {
		isForOtherPart := indexOfLimit(p.Limits, c.Name) >= 0 ||
			p.Anonymous != nil && indexOfLimit(p.Anonymous.Limits, c.Name) >= 0
		if isPartial := c.Algorithm == ""; isPartial || isForOtherPart {
			return limits
		}
		return append(limits, c.Limit)
	}
	before := limits[i]
	limits[i] = changeOf(before).amendedBy(c).Limit
	if isComparable(before, limits[i]) {
		for n, number := range numbersOf(&limits[i]) {
			*number = rule(n, *numbersOf(&before)[n], *number)
		}
	}
	return limits
}

// cuts returns which numbers of its limit c lowers. The rate 0 always closes a limit, and an omitted burst has the
// direction of its rate.
func (c limitChange) cuts(limits []api.Limit) (cuts [numberCount]bool) {
	i := indexOfLimit(limits, c.Name)
	if i < 0 {
		return cuts
	}
	before := limits[i]
	after := changeOf(before).amendedBy(c).Limit
	for n := range cuts {
		cuts[n] = isComparable(before, after) && *numbersOf(&after)[n] < *numbersOf(&before)[n]
	}
	cuts[rateNumber] = cuts[rateNumber] || c.hasRate && c.Rate == 0
	if c.Burst == 0 {
		cuts[burstNumber] = cuts[rateNumber]
	}
	return cuts
}

func isComparable(a, b api.Limit) bool { return a.Algorithm == b.Algorithm && a.Per == b.Per }

func indexOfLimit(limits []api.Limit, name string) int {
	return slices.IndexFunc(limits, func(l api.Limit) bool { return l.Name == name })
}
