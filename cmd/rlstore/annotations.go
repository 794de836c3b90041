package main

import (
	"cmp"

	"github.com/spf13/cobra"

	"github.com/rlstore/rlstore/api"
)

// Annotations tell the help and the error messages what kind of command this is.
const (
	keyRole     = "role"
	keyReadOnly = "read-only"
	keyOffline  = "offline"
)

// offline marks a command that doesn't connect to a cluster.
var offline = map[string]string{keyOffline: "true"}

// reads marks a command that changes nothing and needs a token with this role. If role is empty, errors name
// the role that the server asks for.
func reads(role api.Role) map[string]string {
	return map[string]string{keyRole: string(role), keyReadOnly: "true"}
}

// writes marks a command that changes something, and needs a token with this role.
func writes(role api.Role) map[string]string { return map[string]string{keyRole: string(role)} }

// annotation returns an annotation of a command or of its group.
func annotation(cmd *cobra.Command, key string) string {
	if !cmd.HasParent() {
		return ""
	}
	return cmp.Or(cmd.Annotations[key], cmd.Parent().Annotations[key])
}
