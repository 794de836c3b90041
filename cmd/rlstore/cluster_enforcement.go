package main

import (
	"context"
	"fmt"
	"io"
	"slices"

	"github.com/spf13/cobra"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/internal/describe"
)

func newClusterEnforcement(a *app) *cobra.Command {
	var o editOptions
	values := []string{api.EnforcementEnforce, api.EnforcementShadow, api.EnforcementOff}
	cmd := &cobra.Command{
		Use:   "enforcement [VALUE]",
		Short: "Show or set cluster-wide enforcement",
		Long: `Show or set enforcement for the whole cluster. VALUE is one of:

  enforce  each policy does what its own "enforcement" says (default)
  shadow   no take is denied; responses say which ones would have been
  off      takes are always allowed and not counted

This has no effect on policies that are already more relaxed.`,
		Example: `  rlstore cluster enforcement
  rlstore cluster enforcement shadow --reason "investigating wrong denials"`,
		ValidArgs: values,
		Args:      argsBetween(0, 1),
		PreRunE: func(_ *cobra.Command, args []string) error {
			if len(args) == 1 && !slices.Contains(values, args[0]) {
				return usagef("invalid VALUE %q; use %s", args[0], describe.Or(values))
			}
			return nil
		},
		RunE: a.withClient(func(ctx context.Context, c *client.Client, args []string) error {
			return runClusterEnforcement(ctx, a, c, &o, args)
		}),
	}
	o.register(cmd)
	return cmd
}

func runClusterEnforcement(ctx context.Context, a *app, c *client.Client, o *editOptions, args []string) error {
	var err error
	var e api.Enforcement
	if len(args) == 0 {
		e, err = c.Enforcement(ctx)
	} else {
		e, err = c.SetEnforcement(ctx, args[0], o.options()...)
	}
	if err != nil {
		return err
	}
	if len(args) > 0 && args[0] != api.EnforcementEnforce {
		fmt.Fprintln(a.stderr, "warning: all takes are allowed until you run 'rlstore cluster enforcement enforce'")
	}
	return a.print(e, func(w io.Writer) {
		fmt.Fprint(w, e.Enforcement)
		for _, part := range []struct{ name, value string }{{"since", e.At}, {"by", e.Author}, {"reason:", e.Reason}} {
			if part.value != "" {
				fmt.Fprintf(w, ", %s %s", part.name, part.value)
			}
		}
		fmt.Fprintln(w)
	})
}

// enforcementNote warns that the whole cluster denies nothing.
func enforcementNote(enforcement string) string {
	return fmt.Sprintf("Enforcement is %s for the whole cluster: no take is denied. "+
		"To resume enforcement, run 'rlstore cluster enforcement enforce'.", enforcement)
}

// warnAboutEnforcement prints a warning if enforcement is shadow or off for the whole cluster.
func (a *app) warnAboutEnforcement(ctx context.Context, c *client.Client) {
	if e, err := c.Enforcement(ctx); err == nil && e.Enforcement != api.EnforcementEnforce {
		fmt.Fprintln(a.stderr, enforcementNote(e.Enforcement))
	}
}
