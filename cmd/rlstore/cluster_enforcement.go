package main

import (
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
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
		Args: argsBetween(0, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			value := ""
			if len(args) == 1 {
				value = args[0]
				if !slices.Contains(values, value) {
					return usagef("invalid VALUE %q; use %s", value, strings.Join(values, ", "))
				}
			}
			return runClusterEnforcement(cmd, a, &o, value)
		},
	}
	o.register(cmd)
	return cmd
}

func runClusterEnforcement(cmd *cobra.Command, a *app, o *editOptions, value string) error {
	c, err := a.connect(cmd.Context())
	if err != nil {
		return err
	}
	var e api.Enforcement
	if value == "" {
		e, err = c.Enforcement(cmd.Context())
	} else {
		e, err = c.SetEnforcement(cmd.Context(), value, o.options()...)
	}
	if err != nil {
		return err
	}
	if value != "" && value != api.EnforcementEnforce {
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
	return fmt.Sprintf("Enforcement is %s for the whole cluster: no take is denied. To end this, run 'rlstore cluster enforcement enforce'.", enforcement)
}

// warnAboutEnforcement prints a warning if enforcement is shadow or off for the whole cluster.
func (a *app) warnAboutEnforcement(cmd *cobra.Command, c *client.Client) {
	if e, err := c.Enforcement(cmd.Context()); err == nil && e.Enforcement != api.EnforcementEnforce {
		fmt.Fprintln(a.stderr, enforcementNote(e.Enforcement))
	}
}
