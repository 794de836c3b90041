package main

import (
	"github.com/spf13/cobra"

	"github.com/rlstore/rlstore/api"
)

// Annotations tell the help and the error messages what kind of command this is.
const (
	keyRole    = "role"
	keyOffline = "offline"
)

// offline marks a command that doesn't connect to a cluster.
var offline = map[string]string{keyOffline: "true"}

// needs marks a command that needs a token with this role.
func needs(role api.Role) map[string]string { return map[string]string{keyRole: string(role)} }

// isOffline reports whether a command or its group is marked as offline.
func isOffline(cmd *cobra.Command) bool {
	return cmd.Annotations[keyOffline] != "" || cmd.HasParent() && isOffline(cmd.Parent())
}
