package main

import (
	"github.com/spf13/cobra"

	"github.com/rlstore/rlstore/api"
)

func newClusterApprove(a *app) *cobra.Command {
	return &cobra.Command{
		Use:        "approve NODE",
		Short:      "Let a waiting node join the cluster",
		SuggestFor: []string{"accept", "add", "admit", "allow"},
		Long: `Let a node join the cluster. 'rlstore status' lists the nodes that are waiting for this. First check
that the address belongs to your node, because a member can read and change everything.

Nodes don't need approval if they have certificates (--certs-dir), or if they started the cluster.`,
		Example:     `  rlstore cluster approve n4`,
		Annotations: writes(api.RoleAdmin),
		Args:        argsBetween(1, 1),
		PreRunE:     checkNodeArg,
		RunE: func(cmd *cobra.Command, args []string) error {
			return runClusterJoin(cmd, a, api.MemberRequest{ID: args[0]})
		},
	}
}
