package main

import (
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/describe"
)

func newPolicyList(a *app) *cobra.Command {
	return &cobra.Command{
		Use:     "list",
		Short:   "List all policies",
		Aliases: []string{"ls"},
		Example: `  rlstore policy list
  rlstore policy list -o json`,
		Annotations: reads(""),
		Args:        argsBetween(0, 0),
		RunE:        func(cmd *cobra.Command, _ []string) error { return runPolicyList(cmd, a) },
	}
}

func runPolicyList(cmd *cobra.Command, a *app) error {
	c, err := a.connect(cmd.Context())
	if err != nil {
		return err
	}
	list, err := c.Policies(cmd.Context())
	if err != nil {
		return err
	}
	return a.print(list, func(w io.Writer) {
		writePolicies(w, list.Policies)
		a.warnOfEnforcement(cmd, c)
	})
}

func writePolicies(w io.Writer, policies []api.Policy) {
	row(w, "NAME", "REVISION", "MODE", "ENFORCEMENT", "LIMITS")
	for _, p := range policies {
		row(w, p.Name, p.Revision, p.Mode, p.Enforcement, policyText(&p))
	}
}

// warnOfEnforcement says if the whole cluster denies nothing, whatever its policies say.
func (a *app) warnOfEnforcement(cmd *cobra.Command, c *client.Client) {
	if e, err := c.Enforcement(cmd.Context()); err == nil && e.Enforcement != api.EnforcementEnforce {
		fmt.Fprintln(a.err, enforcementNote(e.Enforcement))
	}
}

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

// fullText is policyText with the settings that are not the usual ones.
func fullText(p *api.Policy) string {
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
