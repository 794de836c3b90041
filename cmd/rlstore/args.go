package main

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/describe"
)

// argsBetween checks the number of arguments. The command's Use must name all of them, the required ones
// first.
func argsBetween(least, most int) cobra.PositionalArgs {
	return func(cmd *cobra.Command, args []string) error {
		if len(args) < least {
			return usagef("missing %s", describe.And(strings.Fields(cmd.Use)[1+len(args):1+least]))
		}
		if len(args) > most {
			return usagef("unexpected argument %q", args[most])
		}
		return nil
	}
}

// checkNodeArg checks that the first argument is a valid node id.
func checkNodeArg(_ *cobra.Command, args []string) error {
	if err := api.CheckNodeID(args[0]); err != nil {
		return &usageError{err}
	}
	return nil
}

// parseShard is the reverse of formatShard.
func parseShard(s string) (uint32, error) {
	if s == "catalog" {
		return 0, nil
	}
	n, err := strconv.ParseUint(s, 10, 32)
	if err != nil {
		return 0, usagef("invalid SHARD %q; use a number or \"catalog\"", s)
	}
	return uint32(n), nil
}

// formatShard formats a shard's id the way users write it on the command line.
func formatShard(id uint32) string {
	if id == 0 {
		return "catalog"
	}
	return fmt.Sprint(id)
}
