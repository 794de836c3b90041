package main

import (
	"context"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
)

func newClusterSet(a *app) *cobra.Command {
	var s api.Settings
	return &cobra.Command{
		Use:   "set [NAME VALUE]",
		Short: "Show or change cluster settings",
		Long: `Show the cluster settings, or change one:

  bucket-memory  limits the memory for buckets on each node, such as 1GiB. Beyond that, new keys
                 share overflow buckets`,
		Example: "  rlstore cluster set bucket-memory 1GiB",
		Args:    argsBetween(0, 2),
		PreRunE: func(_ *cobra.Command, args []string) error {
			if len(args) == 0 {
				return nil
			}
			if args[0] != "bucket-memory" {
				return usagef("unknown setting %q; the only setting is bucket-memory", args[0])
			}
			if len(args) == 1 {
				return usagef("use 'rlstore cluster set bucket-memory VALUE'")
			}
			if err := s.BucketMemory.UnmarshalText([]byte(args[1])); err != nil {
				return &usageError{err}
			}
			return nil
		},
		RunE: a.withClient(func(ctx context.Context, c *client.Client, args []string) error {
			var err error
			if len(args) == 0 {
				s, err = c.Settings(ctx)
			} else {
				s, err = c.SetSettings(ctx, s)
			}
			if err != nil {
				return err
			}
			return a.print(s, func(w io.Writer) {
				memory := s.BucketMemory.String()
				if s.BucketMemory == 0 {
					memory = "no limit"
				}
				fmt.Fprintf(w, "bucket-memory  %s\n", memory)
			})
		}),
	}
}
