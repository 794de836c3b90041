package bucketcmd

import (
	"context"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/cmd/rlstore/internal/cli"
	"github.com/rlstore/rlstore/internal/policy/describe"
)

// NewPause returns the pause command.
func NewPause(a *cli.App) *cobra.Command {
	var o bucketOptions
	var length cli.LongDuration
	cmd := &cobra.Command{
		Use:   "pause POLICY KEY DURATION",
		Short: "Pause a key's takes for a duration",
		Long: `Deny the key's takes, reservations and permits for DURATION, for example when a provider asks you
to retry later. A take that can wait is scheduled after the pause instead.

An existing pause is never shortened. To lift a pause, use 'rlstore unblock'.`,
		Example:     `  rlstore pause provider jobs 20s`,
		Annotations: cli.NeedsRole(api.RoleTake),
		Args:        cli.ArgsBetween(3, 3),
		PreRunE: func(cmd *cobra.Command, args []string) error {
			if err := length.Set(args[2]); err != nil {
				return cli.Usagef("invalid DURATION %q: %v", args[2], err)
			}
			if length <= 0 || time.Duration(length) > api.MaxPause*time.Millisecond {
				return cli.Usagef("invalid DURATION %q; use 1ms to 24h", args[2])
			}
			return o.parseArgs(cmd, args[:2])
		},
		RunE: a.WithClient(func(ctx context.Context, c *client.Client, _ []string) error {
			a.WarnIfSecret(ctx, c, o.policy, o.key)
			a.MentionNetwork(o.key)
			if err := c.Pause(ctx, o.policy, o.key, time.Duration(length), o.options()...); err != nil {
				return err
			}
			answer := api.PauseResponse{PausedForMS: api.Millis(time.Duration(length))}
			if x := o.explain(ctx, a, c); x != nil {
				answer.PausedForMS = max(answer.PausedForMS, x.PausedForMS)
				if x.Enforcement != api.EnforcementEnforce {
					fmt.Fprintln(a.Stderr, "warning: the pause has no effect while enforcement is", x.Enforcement)
				} else if x.Source == api.SourceOverride && x.Passes {
					fmt.Fprintln(a.Stderr, "warning: the pause has no effect because", reasonText(x))
				}
			}
			return a.Print(answer, func(w io.Writer) {
				fmt.Fprintf(w, "%s is paused in policy %s for %s\n", o.key, o.policy, describe.DurationMS(answer.PausedForMS))
			})
		}),
	}
	o.registerAnonymous(cmd)
	return a.AcceptAddress(cmd)
}
