package clustercmd

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/cmd/rlstore/internal/cli"
	"github.com/rlstore/rlstore/internal/cluster/settings"
	"github.com/rlstore/rlstore/internal/policy/describe"
	"github.com/rlstore/rlstore/internal/util/poll"
	"github.com/rlstore/rlstore/observe/health"
)

func newEnforcement(a *cli.App) *cobra.Command {
	var o cli.EditOptions
	values := []string{api.EnforcementEnforce, api.EnforcementShadow, api.EnforcementOff}
	cmd := &cobra.Command{
		Use:   "enforcement [VALUE]",
		Short: "Show or set cluster-wide enforcement",
		Long: `Show or set enforcement for all policies. VALUE is one of:

  enforce  each policy follows its own "enforcement" setting (default)
  shadow   policies deny no takes, but responses show which ones they would have denied
  off      policies allow all takes and don't count them

This has no effect on policies that are already more lenient, or on limits without a policy: inline
limits, and those of Envoy and Redis clients.`,
		Example: `  rlstore cluster enforcement
  rlstore cluster enforcement shadow --reason "investigating wrong denials"`,
		Annotations: cli.Traits(cli.ShowsOrSets),
		ValidArgs:   values,
		Args:        cli.ArgsBetween(0, 1),
		PreRunE: func(cmd *cobra.Command, args []string) error {
			if len(args) == 0 {
				a.WarnIfSet(cmd, "without a VALUE", "author", "reason")
			}
			if len(args) == 1 && !slices.Contains(values, args[0]) {
				return cli.Usagef("invalid VALUE %q; use %s", args[0], describe.Or(values))
			}
			return nil
		},
		RunE: a.WithClient(func(ctx context.Context, c *client.Client, args []string) error {
			return runEnforcement(ctx, a, c, &o, args)
		}),
	}
	o.Register(cmd)
	return cmd
}

func runEnforcement(ctx context.Context, a *cli.App, c *client.Client, o *cli.EditOptions, args []string) error {
	var err error
	var e api.Enforcement
	if len(args) == 0 {
		e, err = c.Enforcement(ctx)
	} else {
		e, err = c.SetEnforcement(ctx, args[0], o.Options()...)
	}
	if err != nil {
		return err
	}
	if len(args) > 0 && args[0] != api.EnforcementEnforce {
		fmt.Fprintln(a.Stderr, "warning:", describe.EnforcementWarning(args[0]))
	}
	return a.Print(e, func(w io.Writer) {
		fmt.Fprint(w, e.Enforcement)
		for _, part := range []struct{ name, value string }{{"since", e.At}, {"by", e.Author}, {"reason:", e.Reason}} {
			if part.value != "" {
				fmt.Fprintf(w, ", %s %s", part.name, part.value)
			}
		}
		fmt.Fprintln(w)
	})
}

func newSet(a *cli.App) *cobra.Command {
	var s api.Settings
	var o cli.Confirmation
	cmd := &cobra.Command{
		Use:        "set [NAME VALUE]",
		Short:      "Show or change cluster settings",
		SuggestFor: []string{"config", "get", "settings"},
		Long:       "Show the cluster settings, or change one:\n" + describeSettings(),
		Example: `  rlstore cluster set bucket-memory 1GiB
  rlstore cluster set replication-factor 3
  rlstore cluster set webhook-url https://billing.example.com/hooks/rlstore`,
		Annotations: cli.Traits(cli.ShowsOrSets),
		Args:        cli.ArgsBetween(0, 2),
		PreRunE:     func(_ *cobra.Command, args []string) error { return parseSetting(&s, args) },
		RunE: a.WithClient(func(ctx context.Context, c *client.Client, args []string) error {
			var err error
			var before api.Cluster
			if s.ReplicationFactor != "" || s.WebhookURL == api.WebhookOff {
				before, _ = c.Cluster(ctx) // only for a warning
			}
			if s.WebhookURL == api.WebhookOff && before.Webhook.Pending > 0 {
				waiting := describe.Count(before.Webhook.Pending, "warning that is", "warnings that are")
				if err := a.ConfirmOrWarn(&o, "This discards "+waiting+" waiting for delivery."); err != nil {
					return err
				}
			}
			if len(args) == 0 {
				s, err = c.Settings(ctx)
			} else {
				s, err = c.SetSettings(ctx, s)
			}
			if err != nil {
				return err
			}
			if slices.Contains(args, "bucket-memory") {
				awaitEndOfShortage(ctx, c)
			}
			if cluster, err := c.Cluster(ctx); err == nil { // the nodes warn if the limit is too high or too low
				for _, warning := range health.Assess(&cluster).Warnings() {
					fmt.Fprintln(a.Stderr, warning)
				}
				if slices.Contains(args, "replication-factor") {
					explainFactor(a.Stderr, &before, &cluster, s)
				}
			}
			return a.Print(s, func(w io.Writer) {
				for _, setting := range settings.All {
					if len(args) == 0 || args[0] == setting.Name {
						fmt.Fprintf(w, "%s  %s\n", setting.Name, cmp.Or(setting.Value(settings.Redacted(s)), "no limit"))
					}
				}
			})
		}),
	}
	o.Register(cmd)
	return cmd
}

func describeSettings() (help string) {
	for _, s := range settings.All {
		help += fmt.Sprintf("\n  %-20s%s", s.Name, strings.ReplaceAll(s.Help, "\n", "\n"+strings.Repeat(" ", 22)))
	}
	return help
}

// parseSetting reads a name and a value, if there are arguments.
func parseSetting(change *api.Settings, args []string) error {
	if len(args) == 0 {
		return nil
	}
	var forms []string
	for _, s := range settings.All {
		if len(args) == 2 && args[0] == s.Name {
			value, err := s.Parse(args[1])
			if err != nil {
				return cli.Usagef("%s", api.AsProblem(err).Detail)
			}
			s.Set(change, value)
			return nil
		}
		forms = append(forms, fmt.Sprintf("'rlstore cluster set %s %s'", s.Name, s.Values))
	}
	return cli.Usagef("write %s", describe.Or(forms))
}

// explainFactor says what follows from a new replication factor.
func explainFactor(w io.Writer, before, c *api.Cluster, s api.Settings) {
	if s.BucketMemory != 0 {
		for _, warning := range health.FactorMemoryWarnings(before, s.ReplicationFactor) {
			fmt.Fprintln(w, "warning:", warning)
		}
	}
	if n, _ := strconv.Atoi(s.ReplicationFactor); n > len(c.Nodes) {
		fmt.Fprintf(w, "warning: the cluster has only %s, so shards have fewer than %d replicas until you add more\n",
			describe.Count(len(c.Nodes), "node", "nodes"), n)
	} else if c.Moving && len(c.Nodes) > 3 {
		fmt.Fprintln(w, "replicas move in the background; 'rlstore status' shows the progress")
	}
}

func newFinalize(a *cli.App) *cobra.Command {
	var o cli.Confirmation
	cmd := &cobra.Command{
		Use:        "finalize-upgrade",
		Short:      "Switch to the newest data format after an upgrade",
		SuggestFor: []string{"upgrade"},
		Long: `Switch the cluster to the newest data format that all nodes support. All nodes must be running.

Until you run this command, upgraded nodes write the old format, so you can roll them back. Afterwards,
versions that don't support the new format refuse to start.`,
		Example:     `  rlstore cluster finalize-upgrade`,
		Annotations: cli.NeedsRole(api.RoleAdmin),
		Args:        cli.ArgsBetween(0, 0),
		RunE: a.WithClient(func(ctx context.Context, c *client.Client, _ []string) error {
			return runFinalize(ctx, a, c, &o)
		}),
	}
	o.Register(cmd)
	return cmd
}

func runFinalize(ctx context.Context, a *cli.App, c *client.Client, o *cli.Confirmation) error {
	before, err := c.Cluster(ctx)
	if err != nil {
		return err
	}
	what := "This switches the cluster to the newest format that all nodes support. " +
		"You can't roll back to a version that doesn't support it."
	if err := a.Confirm(o, what); err != nil {
		return err
	}
	after, err := c.FinalizeUpgrade(ctx)
	if err != nil {
		return err
	}
	return a.Print(after, func(w io.Writer) {
		if after.Format.Active == before.Format.Active {
			fmt.Fprintf(w, "nothing changed: format %d is the newest that all nodes support; "+
				"'rlstore status' shows their versions\n", after.Format.Active)
		} else {
			fmt.Fprintf(w, "switched from format %d to %d\n", before.Format.Active, after.Format.Active)
		}
	})
}

// awaitEndOfShortage gives the nodes time to compare their keys with a new bucket-memory, and to tell each other.
func awaitEndOfShortage(ctx context.Context, c *client.Client) {
	isShort := func(n api.ClusterNode) bool { return n.ShortOfBucketMemory }
	poll.Within(ctx, 3*time.Second, 200*time.Millisecond, func() bool {
		cluster, err := c.Cluster(ctx)
		return err != nil || !slices.ContainsFunc(cluster.Nodes, isShort)
	})
}
