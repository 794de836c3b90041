package bucketcmd

import (
	"context"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/cmd/rlstore/internal/cli"
	"github.com/rlstore/rlstore/internal/describe"
)

// NewExplain returns the explain command.
func NewExplain(a *cli.App) *cobra.Command {
	var o bucketOptions
	cmd := &cobra.Command{
		Use:   "explain POLICY KEY [COST]",
		Short: "Show why a take would be allowed or denied, without taking tokens",
		Example: `  rlstore explain demo user:42
  rlstore explain demo user:42 15`,
		Annotations: cli.NeedsRole(api.RoleTakeOrRead),
		Args:        cli.ArgsBetween(2, 3),
		PreRunE:     o.parseArgs,
		RunE: a.WithClient(func(ctx context.Context, c *client.Client, _ []string) error {
			x, err := c.Explain(ctx, o.policy, o.key, o.cost, o.options()...)
			if err != nil {
				return err
			}
			o.mentionAnonymousBucket(ctx, a, c)
			return a.Print(x, func(w io.Writer) { writeExplanation(w, &x) })
		}),
	}
	o.registerAnonymous(cmd)
	return cmd
}

func writeExplanation(w io.Writer, x *api.Explanation) {
	why := fmt.Sprintf("limit %s has %s left, and the take costs %s",
		x.Binding, describe.Amounts(x.Unit, x.Remaining, x.Limit), describe.Amounts(x.Unit, x.Cost))
	next := "now"
	switch {
	case x.Enforcement == api.EnforcementOff:
		fmt.Fprintln(w, "allowed: enforcement is off")
	case x.Passes:
		fmt.Fprintf(w, "allowed: %s\n", why)
	case x.Enforcement == api.EnforcementShadow:
		fmt.Fprintf(w, "allowed: enforcement is shadow; otherwise it would be denied, because %s\n", why)
	default:
		fmt.Fprintf(w, "denied: %s\n", why)
		next = fmt.Sprintf("in %s, unless others take tokens first", describe.DurationMS(x.RetryAfterMS))
	}
	cli.WriteRow(w, "next success", next)
	if x.Source == api.SourceOverflow {
		cli.WriteRow(w, "overflow", sourceNotes[x.Source])
	}
	cli.WriteRow(w, "policy", fmt.Sprintf("%s, revision %d", x.Policy, x.PolicyRevision))
	if o := x.Override; o != nil {
		cli.WriteRow(w, "override", fmt.Sprintf("%s: %s", o.Key, describe.Limits(o.Limits)))
	} else {
		cli.WriteRow(w, "override", "none")
	}
	enforcement := x.Enforcement
	if x.Enforcement != x.PolicyEnforcement {
		enforcement += " (for the whole cluster)"
	}
	cli.WriteRow(w, "enforcement", enforcement)
	for _, l := range x.Limits {
		cli.WriteRow(w, "limit "+l.Name, levelText(l))
	}
	leader := "no leader"
	if x.Leader != nil {
		leader = "leader " + *x.Leader
	}
	cli.WriteRow(w, "shard", fmt.Sprintf("%d, %s, slot %d", x.Shard, leader, x.Slot))
	cli.WriteRow(w, "as of", fmt.Sprintf("log entry %d", x.Commit.Index))
}
