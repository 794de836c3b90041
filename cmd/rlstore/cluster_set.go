package main

import (
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/rlstore/rlstore/api"
)

func newClusterSet(a *app) *cobra.Command {
	return &cobra.Command{
		Use:   "set [NAME VALUE]",
		Short: "Show or change the settings of the cluster",
		Long: `Show the settings of the cluster, or change one:

  bucket-memory  limits the memory for buckets on each node, such as 1GiB. Beyond that, new keys
                 share overflow buckets`,
		Example: "  rlstore cluster set bucket-memory 1GiB",
		Args:    argsBetween(0, 2),
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) == 0 {
				return runClusterSet(cmd, a, nil)
			}
			if args[0] != "bucket-memory" {
				return usagef("unknown setting %q; there is only bucket-memory", args[0])
			}
			if len(args) == 1 {
				return usagef("use 'rlstore cluster set bucket-memory VALUE'")
			}
			var s api.Settings
			if err := s.BucketMemory.UnmarshalText([]byte(args[1])); err != nil {
				return &usageError{err}
			}
			return runClusterSet(cmd, a, &s)
		},
	}
}

// runClusterSet prints the settings. If s is not nil, it stores s first.
func runClusterSet(cmd *cobra.Command, a *app, s *api.Settings) error {
	c, err := a.connect(cmd.Context())
	if err != nil {
		return err
	}
	var current api.Settings
	if s == nil {
		current, err = c.Settings(cmd.Context())
	} else {
		current, err = c.SetSettings(cmd.Context(), *s)
	}
	if err != nil {
		return err
	}
	return a.print(current, func(w io.Writer) {
		memory := current.BucketMemory.String()
		if current.BucketMemory == 0 {
			memory = "no limit"
		}
		fmt.Fprintf(w, "bucket-memory  %s\n", memory)
	})
}
