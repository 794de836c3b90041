package policycmd

import (
	"context"
	"fmt"
	"io"
	"slices"

	"github.com/spf13/cobra"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/cmd/rlstore/internal/cli"
	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/policy/describe"
	"github.com/rlstore/rlstore/internal/policy/overrides"
)

func newOverrideList(a *cli.App) *cobra.Command {
	var plan string
	cmd := &cobra.Command{
		Use:         "list POLICY",
		Short:       "List a policy's overrides and bans",
		Aliases:     []string{"ls"},
		Example:     `  rlstore policy override list api`,
		Annotations: cli.NeedsRole(api.RoleRead),
		Args:        cli.ArgsBetween(1, 1),
		RunE: a.WithClient(func(ctx context.Context, c *client.Client, args []string) error {
			name := policyOfOverrides(a, args[0])
			all, err := overridesAndBans(ctx, c, name)
			if err != nil {
				return err
			}
			if plan != "" {
				all = withPlan(all, plan)
				warnAboutUnknownPlan(ctx, a, c, name, plan)
			}
			overrides, bans := splitBans(all)
			answer := map[string]any{"policy": name, "overrides": overrides, "bans": bans}
			return a.Print(answer, func(w io.Writer) { writeOverrides(w, all) })
		}),
	}
	cmd.Flags().StringVar(&plan, "plan", "", "list only the keys of this `plan`")
	return cmd
}

// policyOfOverrides returns the policy that has the overrides for a name which top or denials has printed.
func policyOfOverrides(a *cli.App, name string) string {
	whole, isPart := api.CutAnonymous(name)
	if isPart {
		fmt.Fprintf(a.Stderr, "note: using policy %q, whose overrides and bans apply to all of its takes\n", whole)
	}
	return whole
}

func warnAboutUnknownPlan(ctx context.Context, a *cli.App, c *client.Client, name, plan string) {
	p, err := c.Policy(ctx, name)
	if problem := policy.CheckOverrideFits(&p, &api.Override{Plan: plan}); err == nil && problem != nil {
		fmt.Fprintln(a.Stderr, "warning:", problem.Detail)
	}
}

// withPlan returns the overrides that have a plan in any layer, and the bans that cover them.
func withPlan(all []api.Override, plan string) (list []api.Override) {
	bans, isNeeded := overrides.NewIndex(all, api.ActionBan), map[*api.Override]bool{}
	hasPlan := func(layer *api.Override) bool { return layer.Plan == plan }
	for i := range all { // bans come last
		if o := &all[i]; isNeeded[o] || slices.ContainsFunc(overrides.Of(o), hasPlan) {
			list = append(list, *o)
			isNeeded[bans.Covering(o)] = true
		}
	}
	return list
}

// writeOverrides writes a table of overrides and bans.
func writeOverrides(w io.Writer, list []api.Override) {
	bans := overrides.NewIndex(list, api.ActionBan)
	cli.WriteRow(w, "KEY", "LIMITS", "EXPIRES IN", "AUTHOR", "REASON")
	for _, o := range list {
		expires := "never"
		if o.ExpiresInMS > 0 {
			expires = describe.DurationMS(o.ExpiresInMS)
		}
		text := describe.Override(&o)
		if !overrides.IsBan(&o) && bans.Covering(&o) != nil {
			text = "(banned) " + text
		}
		cli.WriteRow(w, o.ID(), text, expires, o.Author, o.Reason)
	}
}
