package main

import (
	"fmt"
	"slices"
	"strings"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/describe"
)

// policyText describes all limits of a policy in one line.
func policyText(p *api.Policy) string {
	text := limitsText(slices.Concat(p.Limits, p.Pool))
	if p.MaxKeys > 0 {
		text += fmt.Sprint("; max_keys ", p.MaxKeys)
	}
	if a := p.Anonymous; a != nil {
		text += "; anonymous: " + limitsText(slices.Concat(a.Limits, a.Pool))
	}
	return text
}

// policySummary is like policyText, but adds the settings that differ from their defaults.
func policySummary(p *api.Policy) string {
	text := policyText(p)
	if p.Mode != "strict" {
		text += "; mode " + p.Mode
	}
	if p.Enforcement != api.EnforcementEnforce {
		text += "; enforcement " + p.Enforcement
	}
	if p.OnUnavailable != "closed" {
		text += "; on_unavailable " + p.OnUnavailable
	}
	return text
}

// limitsText describes limits in one line.
func limitsText(limits []api.Limit) string {
	var list []string
	for _, l := range limits {
		switch l.Algorithm {
		case "token_bucket":
			list = append(list, fmt.Sprintf("%s: %s per %s, burst %d", l.Name, describe.Amounts(l.Unit, l.Rate), l.Per, l.Burst))
		case "concurrency":
			list = append(list, fmt.Sprintf("%s: %d at a time", l.Name, l.Max))
		default:
			list = append(list, fmt.Sprintf("%s: %s per %s, %s", l.Name, describe.Amounts(l.Unit, l.Rate), l.Per, l.Algorithm))
		}
	}
	return strings.Join(list, "; ")
}
