package cli

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/internal/policy/describe"
)

// AcceptAddress is like [App.AcceptSecret], for a command that also calls [App.ChooseKey] or
// [App.MentionNetwork]. It adds the flag --exact.
func (a *App) AcceptAddress(cmd *cobra.Command) *cobra.Command {
	cmd.Flags().BoolVar(&a.keyIsExact, "exact", false, "use an IPv6 address as it is, instead of its /64")
	return a.AcceptSecret(cmd)
}

// ChooseKey returns the key that a user means. Logs have an IPv6 caller's address, but its requests usually count under
// its /64. Some applications do use whole addresses, so the /64 is chosen only if it is known and the address isn't.
// A script that asks for JSON or CSV would miss the note, so its key stays.
func (a *App) ChooseKey(key string, isKnown func(key string) bool) string {
	network := describe.CallerKey(key)
	if network == "" || a.keyIsExact {
		return key
	}
	switch hasOwn, hasNetwork := isKnown(key), isKnown(network); {
	case hasNetwork && !hasOwn && !a.WantsJSON() && !a.WantsCSV():
		fmt.Fprintf(a.Stderr, "note: this address counts under the key %s, so the command uses that; "+
			"for the address itself, add --exact\n", network)
		return network
	case hasNetwork || !hasOwn:
		a.MentionNetwork(key)
	}
	return key
}

// MentionNetwork warns if key is an IPv6 address.
func (a *App) MentionNetwork(key string) {
	if network := describe.CallerKey(key); network != "" && !a.keyIsExact {
		fmt.Fprintf(a.Stderr, "warning: the command uses the address itself, "+
			"but the middlewares and /v1/check count this caller under the key %s\n", network)
	}
}

// InPolicy returns a function for [App.ChooseKey] that looks for a record in a policy, or in its anonymous part.
func InPolicy(ctx context.Context, c *client.Client, policy string) func(key string) bool {
	policy, _ = api.CutAnonymous(policy)
	return func(key string) bool {
		ctx, cancel := context.WithTimeout(ctx, hintTimeout)
		defer cancel()
		own, err := c.Explain(ctx, policy, key, 1)
		if err != nil || HasRecord(&own) { // in doubt, the key stays as it is
			return true
		}
		anonymous, err := c.Explain(ctx, policy, key, 1, client.Anonymous())
		return err != nil || HasRecord(&anonymous)
	}
}
