package main

import (
	"context"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
)

func newPolicyHistory(a *app) *cobra.Command {
	return &cobra.Command{
		Use:         "history NAME",
		Short:       "Show recent changes to a policy and its overrides",
		Example:     `  rlstore policy history api`,
		Annotations: needs(api.RoleRead),
		Args:        argsBetween(1, 1),
		RunE: a.withClient(func(ctx context.Context, c *client.Client, args []string) error {
			list, err := c.Revisions(ctx, args[0])
			if err != nil {
				return err
			}
			return a.print(list, func(w io.Writer) {
				writeRow(w, "REVISION", "AT", "AUTHOR", "CHANGE", "REASON")
				for _, r := range list.Revisions {
					writeRow(w, r.Revision, r.At, r.Author, changeText(&r), r.Reason)
				}
			})
		}),
	}
}

func changeText(r *api.PolicyRevision) string {
	switch {
	case r.RevertedTo > 0:
		return fmt.Sprintf("%s to %d: %s", r.Change, r.RevertedTo, policySummary(r.Document))
	case r.Document != nil:
		return fmt.Sprintf("%s: %s", r.Change, policySummary(r.Document))
	case r.Expired > 0:
		return fmt.Sprintf("%s: %d", r.Change, r.Expired)
	}
	return fmt.Sprintf("%s: %s", r.Change, r.Override)
}
